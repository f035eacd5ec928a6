package refrain

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	heartbeatMs = 1000
	idleTimeout = 3 * heartbeatMs * time.Millisecond
)

// WatchRequest selects the events of a watch.
type WatchRequest struct {
	// FromRevision is the first revision to deliver. By default, only new events are delivered.
	FromRevision uint64
	Purposes     []string
}

// Event is an event of the change feed.
type Event struct {
	ID       string `json:"id"`
	Revision uint64 `json:"revision"`
	// Kind is the type of event, such as "opt_out" or "opt_in".
	Kind       string       `json:"kind"`
	Purposes   []string     `json:"purposes"`
	Tokens     []EventToken `json:"tokens"`
	ReceivedAt time.Time    `json:"received_at"`
	// JSON is the whole event, whose other fields depend on its kind.
	JSON json.RawMessage `json:"-"`
}

// EventToken is the subject token of an identifier that an event affects.
type EventToken struct {
	Type  string `json:"type"`
	Token string `json:"token"`
}

// Watch delivers each event once and in order, and resumes on another node after a failure. It
// supports one reader.
type Watch struct {
	client *Client
	ctx    context.Context
	cancel context.CancelFunc
	query  url.Values
	from   uint64
	// index is the node of the current or next connection.
	index                int
	connection           *eventStream
	failures, rejections int
	// first is an event that arrived before the first call of Next.
	first *Event
}

// Watch opens the change feed, and returns once a node has accepted it. The watch ends with ctx.
func (c *Client) Watch(ctx context.Context, r WatchRequest) (*Watch, error) {
	w := &Watch{client: c, from: r.FromRevision, index: int(c.preferred.Load()), query: url.Values{
		"purpose":        r.Purposes,
		"heartbeat_ms":   {strconv.Itoa(heartbeatMs)},
		"service":        {c.config.Service},
		"schema_version": {strconv.FormatUint(uint64(c.config.SchemaVersion), 10)},
	}}
	w.ctx, w.cancel = context.WithCancel(ctx)
	var err error
	if w.first, err = w.advance(time.Now().Add(c.config.Deadline)); err != nil {
		return nil, err
	}
	return w, nil
}

// Next waits for the next event. An error is permanent and closes the watch.
func (w *Watch) Next() (Event, error) {
	event := w.first
	for w.first = nil; event == nil; {
		var err error
		if event, err = w.advance(time.Time{}); err != nil {
			return Event{}, err
		}
	}
	return *event, nil
}

// Close ends the watch. It may be called while another goroutine waits in Next.
func (w *Watch) Close() {
	w.cancel()
}

// advance returns the next event, or nil for a heartbeat. It reconnects until giveUp, if set.
func (w *Watch) advance(giveUp time.Time) (*Event, error) {
	for count := len(w.client.urls); ; w.index = (w.index + 1) % count {
		event, failure := w.read()
		if failure == nil {
			return event, nil
		}
		if w.connection != nil {
			w.connection.close()
			w.connection = nil
		}
		retry := failure.Temporary
		// Another node may retain more of the journal or have a newer revision.
		if failure.Status == http.StatusConflict || failure.Status == http.StatusGone {
			w.rejections++
			retry = w.rejections < count
		}
		pause := max(backoff(w.failures), min(failure.RetryAfter, time.Minute))
		w.failures++
		if !retry || w.ctx.Err() != nil || (!giveUp.IsZero() && time.Until(giveUp) <= pause) {
			failure.Outcome, failure.Temporary = NotApplied, failure.Temporary && w.ctx.Err() == nil
			w.cancel()
			return nil, failure
		}
		sleep(w.ctx, pause)
	}
}

func (w *Watch) read() (*Event, *Error) {
	if w.ctx.Err() != nil {
		return nil, interrupted(w.ctx, w.ctx.Err())
	}
	if w.connection == nil {
		w.query.Set("from", strconv.FormatUint(w.from, 10))
		var failure *Error
		if w.connection, failure = w.client.openStream(w.ctx, w.index, "changes?"+w.query.Encode()); failure != nil {
			return nil, failure
		}
	}
	kind, data, failure := w.connection.next()
	if failure != nil {
		return nil, failure
	}
	if problem := new(Error); kind == "problem" && json.Unmarshal(data, problem) == nil {
		return nil, problem
	}
	var item struct {
		Event
		SentAt string `json:"sent_at"`
	}
	// An unknown item could be an event, so it cannot be skipped.
	if (kind != "change" && kind != "heartbeat") || json.Unmarshal(data, &item) != nil {
		return nil, invalidAnswer("the watch returned an unknown item; upgrade the client", NotApplied)
	}
	isNew := item.Revision >= w.from
	// Every connection starts with a heartbeat, which does not show that the node is healthy.
	if isNew || item.SentAt != "" {
		w.failures, w.rejections = 0, 0
	}
	w.from = max(w.from, item.Revision+1)
	if !isNew || kind != "change" {
		return nil, nil
	}
	item.JSON = data
	return &item.Event, nil
}

// eventStream reads the server-sent events of one connection.
type eventStream struct {
	ctx     context.Context
	timeout *time.Timer
	lines   *bufio.Scanner
	close   func()
}

func (c *Client) openStream(ctx context.Context, index int, path string) (*eventStream, *Error) {
	ctx, cancel := context.WithCancelCause(ctx)
	timeout := time.AfterFunc(c.attemptTimeout(c.config.Deadline), func() { cancel(errIdle) })
	defer timeout.Stop()
	received, failure := c.open(ctx, index, request{method: http.MethodGet, path: path}, nil)
	if failure != nil {
		cancel(nil)
		return nil, failure
	}
	stream := &eventStream{ctx, timeout, bufio.NewScanner(received.Body), func() {
		cancel(nil)
		received.Body.Close()
	}}
	if !strings.HasPrefix(received.Header.Get("Content-Type"), "text/event-stream") {
		stream.close()
		return nil, invalidAnswer("the response did not come from a Refrain node", NotApplied)
	}
	stream.lines.Buffer(nil, maxResponseBytes)
	return stream, nil
}

func (s *eventStream) next() (kind string, data []byte, failure *Error) {
	// The timer does not run while the reader handles an event.
	s.timeout.Reset(idleTimeout)
	defer s.timeout.Stop()
	for len(data) <= maxResponseBytes && s.lines.Scan() {
		switch name, value, _ := strings.Cut(s.lines.Text(), ":"); {
		case name == "event":
			kind = strings.TrimSpace(value)
		case name == "data":
			data = append(data, strings.TrimSpace(value)...)
		case s.lines.Text() == "" && len(data) > 0:
			return kind, data, nil
		}
	}
	if len(data) > maxResponseBytes || errors.Is(s.lines.Err(), bufio.ErrTooLong) {
		return "", nil, invalidAnswer("an event is too large", NotApplied)
	}
	return "", nil, interrupted(s.ctx, s.lines.Err())
}
