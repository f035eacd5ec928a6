package refrain

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"strings"
	"sync/atomic"
	"time"
)

const (
	maxResponseBytes = 16 << 20
	// tlsRequired is a node's response to a plaintext request on a TLS port.
	tlsRequired   = "this port requires TLS: use https://"
	plaintextHint = "the TLS handshake failed: if this port does not use TLS, use http://"
)

// errIdle cancels a stream that has been silent for too long.
var errIdle = errors.New("no data received")

// effect determines whether a request may be repeated, and how its failure is reported.
type effect int

const (
	read effect = iota
	idempotentWrite
	nonIdempotentWrite
)

type request struct {
	method string
	// path is relative to the namespace.
	path   string
	header map[string]string
	body   any
	effect effect
}

// response is a response body that can tell whether it came from a node.
type response interface {
	valid() bool
}

// call sends a request until it succeeds, fails permanently or reaches the deadline.
func (c *Client) call(ctx context.Context, r request, into response) error {
	body, err := json.Marshal(r.body)
	if err != nil {
		return invalidSetting("cannot encode the request: " + err.Error())
	}
	if strings.ContainsFunc(r.header["Idempotency-Key"], func(r rune) bool { return r < ' ' || r > '~' }) {
		return invalidSetting("RequestID must be printable ASCII")
	}
	ctx, cancel := context.WithTimeout(ctx, c.config.Deadline)
	defer cancel()
	deadline, _ := ctx.Deadline()
	total, count := time.Until(deadline), len(c.urls)
	// An attempt that starts later would probably time out and leave the outcome unknown.
	latestStart := deadline.Add(-min(250*time.Millisecond, total/4))
	var failures []*Error
	for index := int(c.preferred.Load()); ; index = (index + 1) % count {
		failure := c.attempt(ctx, index, r, body, c.attemptTimeout(total), into)
		if failure == nil {
			return nil
		}
		failures = append(failures, failure)
		if failure.Temporary || failure.Reason == reasonAnswerInvalid {
			c.preferred.CompareAndSwap(int32(index), int32((index+1)%count))
		}
		if !failure.Temporary || (r.effect == nonIdempotentWrite && failure.Outcome == Unknown) {
			break
		}
		var pause time.Duration
		if len(failures)%count == 0 {
			pause = failure.RetryAfter
			for _, other := range failures[len(failures)-count:] {
				pause = min(pause, other.RetryAfter)
			}
			pause = max(pause, backoff(len(failures)/count-1))
		}
		if time.Until(latestStart) <= pause {
			break
		}
		sleep(ctx, pause)
	}
	return finalError(failures, r)
}

// attemptTimeout leaves time for other nodes if one hangs.
func (c *Client) attemptTimeout(total time.Duration) time.Duration {
	return total / time.Duration(min(len(c.urls), 3))
}

func (c *Client) attempt(ctx context.Context, index int, r request, body []byte, limit time.Duration, into response) *Error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	received, failure := c.open(ctx, index, r, body)
	if failure != nil {
		return failure
	}
	data, err := readBody(received)
	if err != nil {
		return interrupted(ctx, err)
	}
	if json.Unmarshal(data, into) != nil || !into.valid() {
		return invalidAnswer("the response is incomplete or did not come from a Refrain node", Unknown)
	}
	return nil
}

// open sends a request to one node, and returns the response if its status is 200 or 202.
func (c *Client) open(ctx context.Context, index int, r request, body []byte) (*http.Response, *Error) {
	token, failure := c.token()
	if failure != nil {
		return nil, failure
	}
	// A failure before the connection is established proves that no node received the request.
	var connected, plaintext atomic.Bool
	trace := &httptrace.ClientTrace{
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) {
			plaintext.Store(suggestsPlaintext(err))
		},
	}
	outgoing, err := http.NewRequestWithContext(
		httptrace.WithClientTrace(ctx, trace), r.method, c.urls[index]+r.path, bytes.NewReader(body))
	if err != nil {
		return nil, invalidSetting(err.Error())
	}
	// This stops the transport from repeating the request, which would hide an unknown outcome.
	outgoing.GetBody = nil
	for name, value := range r.header {
		outgoing.Header.Set(name, value)
	}
	if token != "" {
		outgoing.Header.Set("Authorization", "Bearer "+token)
	}
	if deadline, ok := ctx.Deadline(); ok && body != nil {
		outgoing.Header.Set("Content-Type", "application/json")
		outgoing.Header.Set("Grpc-Timeout", fmt.Sprintf("%dm", max(time.Until(deadline).Milliseconds(), 1)))
	}
	// Unlike an http.Client, the transport does not follow redirects.
	received, err := c.transport.RoundTrip(outgoing)
	if err != nil {
		failure := interrupted(ctx, err)
		if !connected.Load() {
			failure.Outcome = NotApplied
			if failure.Temporary {
				failure.Reason = "CONNECTION_FAILED"
				failure.Message = fmt.Sprintf("cannot connect to %s: %v", outgoing.URL.Host, err)
				if plaintext.Load() {
					failure.Message += "; " + plaintextHint
				}
			}
		}
		return nil, failure
	}
	if received.StatusCode == http.StatusOK || received.StatusCode == http.StatusAccepted {
		return received, nil
	}
	data, err := readBody(received)
	if err != nil {
		return nil, interrupted(ctx, err)
	}
	if outgoing.URL.Scheme == "http" && received.StatusCode == http.StatusBadRequest &&
		strings.TrimSpace(string(data)) == tlsRequired {
		// Another node may still accept plaintext while TLS is being rolled out.
		return nil, &Error{
			Reason: "CONNECTION_FAILED", Outcome: NotApplied, Temporary: true,
			Message: fmt.Sprintf("cannot connect to %s: %s", outgoing.URL.Host, tlsRequired),
		}
	}
	return nil, fromResponse(received, data)
}

// suggestsPlaintext reports whether a handshake failed as it does on a port without TLS. A node
// closes the connection, and other servers respond in plaintext.
func suggestsPlaintext(err error) bool {
	var network *net.OpError
	return errors.Is(err, io.EOF) || errors.As(err, new(tls.RecordHeaderError)) ||
		errors.As(err, &network) && network.Op == "read" && !errors.Is(err, net.ErrClosed)
}

func readBody(received *http.Response) ([]byte, error) {
	defer received.Body.Close()
	return io.ReadAll(io.LimitReader(received.Body, maxResponseBytes))
}

func (c *Client) token() (string, *Error) {
	token := c.config.Token
	if c.config.TokenFile != "" {
		data, err := os.ReadFile(c.config.TokenFile)
		if err != nil {
			return "", invalidSetting("cannot read TokenFile: " + err.Error())
		}
		token = string(data)
	}
	token = strings.TrimSpace(token)
	if strings.ContainsFunc(token, func(r rune) bool { return r < '!' || r > '~' }) {
		return "", invalidSetting("the token must be printable ASCII without spaces")
	}
	return token, nil
}

// interrupted converts a failure on an established connection.
func interrupted(ctx context.Context, err error) *Error {
	failure := &Error{Outcome: Unknown, Temporary: true, cause: ctx.Err()}
	// Any other cause belongs to the caller, and could even be another check's denial.
	if context.Cause(ctx) == errIdle {
		failure.cause = context.DeadlineExceeded
	}
	switch {
	case errors.Is(failure.cause, context.DeadlineExceeded):
		failure.Reason, failure.Message = reasonClientDeadline, "timed out waiting for a response"
	case failure.cause != nil:
		failure.Reason, failure.Message, failure.Temporary = "CANCELED", "the call was canceled", false
	default:
		failure.Reason, failure.Message, failure.cause = "CONNECTION_BROKEN", "the connection was lost", err
	}
	return failure
}

// finalError returns the last error that is not a timeout, with the outcome of all attempts.
func finalError(failures []*Error, r request) *Error {
	last, maybeApplied := failures[0], false
	for _, failure := range failures {
		if failure.Reason != reasonClientDeadline {
			last = failure
		}
		maybeApplied = maybeApplied || failure.Outcome != NotApplied
	}
	if r.effect == read {
		last.Outcome = NotApplied
	} else if last.Outcome == NotApplied && maybeApplied {
		last.Outcome = Unknown
	}
	last.RequestID = r.header["Idempotency-Key"]
	return last
}

// backoff returns a random delay that doubles with each round, up to one second.
func backoff(round int) time.Duration {
	half := min(10*time.Millisecond<<min(round, 6), 500*time.Millisecond)
	return half + time.Duration(rand.Int63n(int64(half)))
}

// sleep returns early if the context ends.
func sleep(ctx context.Context, pause time.Duration) {
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
