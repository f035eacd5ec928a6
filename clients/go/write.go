package refrain

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"time"
)

// OptOutRequest opts a person out of purposes.
type OptOutRequest struct {
	Person   Person
	Purposes []string
	WriteOptions
}

// OptInRequest opts a person in to purposes.
type OptInRequest struct {
	Person   Person   `json:"-"`
	Purposes []string `json:"-"`
	Evidence Evidence `json:"evidence"`
	// ValidForDays limits the lifetime of the consent.
	ValidForDays uint32 `json:"valid_for_days,omitempty"`
	// ConsentText is the version of the text that the person saw.
	ConsentText string `json:"consent_text,omitempty"`
	// Confirm starts a double opt-in. Send the person the returned ConfirmationPath.
	Confirm      bool `json:"confirm,omitempty"`
	WriteOptions `json:"-"`
}

// Evidence records how a person gave consent. Statement is required.
type Evidence struct {
	Statement string `json:"statement"`
	IPAddress string `json:"ip_address,omitempty"`
	UserAgent string `json:"user_agent,omitempty"`
}

// WriteOptions holds the optional fields of an opt-out or opt-in.
type WriteOptions struct {
	// RequestID is the idempotency key. By default, the client generates one.
	RequestID string `json:"-"`
	// IfLastRevision applies the write only if it equals the person's LastRevision.
	IfLastRevision *uint64 `json:"-"`
	// ExpressedAt is the time at which the person made the choice. The choice counts from this
	// time, so set it if the write has waited in a queue.
	ExpressedAt *time.Time `json:"expressed_at,omitempty"`
	Region      string     `json:"region,omitempty"`
	// Receipt requests a signed receipt.
	Receipt bool `json:"receipt,omitempty"`
}

// Change is the result of a committed write.
type Change struct {
	EventID  string `json:"event_id"`
	Revision uint64 `json:"revision"`
	// Changed reports whether the write created an event.
	Changed          bool            `json:"changed"`
	ReceivedAt       time.Time       `json:"received_at"`
	RequestID        string          `json:"request_id"`
	Receipt          json.RawMessage `json:"receipt"`
	ConfirmationPath string          `json:"confirmation_path"`
	Warnings         Warnings        `json:"warnings"`
	// RemainingOptOuts lists the opted-in purposes that an opt-out still denies.
	RemainingOptOuts *RemainingOptOuts `json:"remaining_opt_outs"`
	// OutrankedPurposes lists the opted-out purposes that a consent newer than ExpressedAt allows.
	OutrankedPurposes *PurposeList `json:"outranked_purposes"`
}

func (c *Change) valid() bool { return c.EventID != "" && c.Revision > 0 }

// OptOut records an opt-out, and returns once it is in effect on every node.
//
// Canceling ctx does not stop the call, so a browser that disconnects cannot drop an opt-out. The
// client's deadline still applies.
func (c *Client) OptOut(ctx context.Context, r OptOutRequest) (Change, error) {
	return c.change(context.WithoutCancel(ctx), r, "out", nil)
}

// OptIn records an opt-in.
func (c *Client) OptIn(ctx context.Context, r OptInRequest) (Change, error) {
	return c.change(ctx, OptOutRequest{r.Person, r.Purposes, r.WriteOptions}, "in", &r)
}

func (c *Client) change(ctx context.Context, r OptOutRequest, choice string, consent *OptInRequest) (Change, error) {
	body := struct {
		Identifiers Person            `json:"identifiers"`
		Preferences map[string]string `json:"preferences"`
		WriteOptions
		*OptInRequest
		caller
	}{r.Person, map[string]string{}, r.WriteOptions, consent, c.caller()}
	for _, purpose := range r.Purposes {
		body.Preferences[purpose] = choice
	}
	header := c.writeHeader(r.RequestID)
	if r.IfLastRevision != nil {
		header["If-Match"] = fmt.Sprintf(`"%d"`, *r.IfLastRevision)
	}
	var change Change
	if err := c.call(ctx, request{http.MethodPatch, "preferences", header, body, idempotentWrite}, &change); err != nil {
		return Change{}, locateRecorded(err, r.Person)
	}
	c.warnings.record(ctx, change.Warnings)
	c.observe(change)
	return change, nil
}

func (c *Client) writeHeader(requestID string) map[string]string {
	if requestID == "" {
		requestID = c.NewRequestID()
	}
	return map[string]string{"Idempotency-Key": requestID}
}

// Signal is the result of [Client.ReportSignal].
type Signal struct {
	Change
	// Purposes lists the purposes that the signal opts out of.
	Purposes []string `json:"purposes"`
	// Spooled reports that the signal is durable on one node, but that checks do not reflect it
	// until it is replayed. The other fields are then empty.
	Spooled bool `json:"-"`
}

type signalResponse struct {
	Signal
	InForce *bool `json:"in_force"`
}

func (s *signalResponse) valid() bool { return s.Change.valid() || s.InForce != nil && !*s.InForce }

// ReportSignal records a Global Privacy Control signal. Like [Client.OptOut], it ignores the
// cancellation of ctx.
func (c *Client) ReportSignal(ctx context.Context, person Person) (Signal, error) {
	body := struct {
		Identifiers Person `json:"identifiers"`
		caller
	}{person, c.caller()}
	header := map[string]string{"Idempotency-Key": c.NewRequestID(), "Sec-GPC": "1"}
	r := request{http.MethodPost, "signals", header, body, idempotentWrite}
	var signal signalResponse
	if err := c.call(context.WithoutCancel(ctx), r, &signal); err != nil {
		return Signal{}, locateRecorded(err, person)
	}
	signal.Spooled = !signal.Change.valid()
	c.warnings.record(ctx, signal.Warnings)
	c.observe(signal.Change)
	return signal.Signal, nil
}

// NewRequestID returns a UUIDv7. Generate it when the person makes their choice, because an opt-in
// revokes only the opt-outs that are older than its request ID.
func (c *Client) NewRequestID() string {
	// With a slow clock, an opt-in right after this client's opt-out would be rejected.
	ms := max(time.Now().UnixMilli(), c.newestWriteMs.Load()+1)
	var b [10]byte
	if _, err := rand.Read(b[:]); err != nil {
		panic(err)
	}
	b[0], b[2] = b[0]&0x0f|0x70, b[2]&0x3f|0x80
	return fmt.Sprintf("%08x-%04x-%x-%x-%x", ms>>16, ms&0xffff, b[:2], b[2:4], b[4:])
}

func (c *Client) observe(change Change) {
	for ms := change.ReceivedAt.UnixMilli(); ; {
		if newest := c.newestWriteMs.Load(); ms <= newest || c.newestWriteMs.CompareAndSwap(newest, ms) {
			return
		}
	}
}
