package refrain

import (
	"context"
	"encoding/json"
	"net/http"
	"time"
)

const (
	maxBatchItems  = 1000
	maxBatchBytes  = 1 << 20
	maxIdentifiers = 16
)

// CheckRequest asks whether a person's data may be used for a purpose.
type CheckRequest struct {
	Person  Person `json:"identifiers"`
	Purpose string `json:"purpose"`
	// Region is the person's region, such as "US-CA".
	Region string `json:"region,omitempty"`
	// MinRevision fails the check if the cluster has not reached this revision.
	MinRevision uint64 `json:"min_revision,omitempty"`
	// WantStamp requests a signed decision.
	WantStamp bool `json:"want_stamp,omitempty"`
	// GPC reports that the person's browser sent "Sec-GPC: 1". It denies the Global Privacy Control
	// purposes, and records nothing.
	GPC bool `json:"gpc,omitempty"`
}

// Answer is the cluster's response to a check.
type Answer struct {
	// Decision is "allow" or "deny".
	Decision string `json:"decision"`
	// Reason explains the decision, such as "default_allow" or "opted_out".
	Reason   string `json:"reason"`
	Revision uint64 `json:"revision"`
	// DecisionID proves the check in a processing report.
	DecisionID  string    `json:"decision_id"`
	EvaluatedAt time.Time `json:"evaluated_at"`
	EventID     string    `json:"event_id"`
	Stamp       string    `json:"stamp"`
	OverrideID  string    `json:"override_id"`
	RefusedPart string    `json:"refused_part"`
	Warnings    Warnings  `json:"warnings"`
}

// valid requires more than a decision, because other services also respond with "allow".
func (a *Answer) valid() bool {
	return (a.Decision == "allow" || a.Decision == "deny") && a.Revision > 0 && a.DecisionID != ""
}

// Result is one result of [Client.CheckMany], with the values that [Client.Check] would return.
type Result struct {
	Answer Answer
	Err    error
}

// Allowed reports whether the decision is ALLOW.
func (r Result) Allowed() bool {
	return r.Err == nil && r.Answer.Decision == "allow"
}

type checkBody struct {
	CheckRequest
	caller
}

// Check returns a nil error only if the decision is ALLOW. It returns a [*DeniedError] for DENY,
// and an [*Error] if there is no decision.
func (c *Client) Check(ctx context.Context, check CheckRequest) (Answer, error) {
	var answer Answer
	r := request{method: http.MethodPost, path: "check", body: checkBody{check, c.caller()}}
	if err := c.call(ctx, r, &answer); err != nil {
		return Answer{}, err
	}
	c.warnings.record(ctx, answer.Warnings)
	result := evaluate(check, answer)
	return result.Answer, result.Err
}

// CheckMany returns one result per check, in order. Large inputs are split into batches.
func (c *Client) CheckMany(ctx context.Context, checks []CheckRequest) []Result {
	results := make([]Result, 0, len(checks))
	for len(results) < len(checks) {
		batch, err := c.checkBatch(ctx, checks[len(results):])
		results = append(results, batch...)
		// The remaining batches are skipped, because each could wait for the whole deadline.
		for err != nil && len(results) < len(checks) {
			results = append(results, Result{Err: err})
		}
	}
	return results
}

type batchResponse struct {
	Results []struct {
		OK    Answer `json:"ok"`
		Error *Error `json:"error"`
	} `json:"results"`
	expected int
}

func (b *batchResponse) valid() bool { return len(b.Results) == b.expected }

// checkBatch runs as many of the checks as fit in one batch.
func (c *Client) checkBatch(ctx context.Context, checks []CheckRequest) ([]Result, error) {
	var items []json.RawMessage
	for size := 0; len(items) < min(len(checks), maxBatchItems) && size < maxBatchBytes; {
		check := checks[len(items)]
		// One identifier too many fails this item, whereas more could fail the whole batch.
		if len(check.Person) > maxIdentifiers {
			check.Person = check.Person[:maxIdentifiers+1]
		}
		item, err := json.Marshal(checkBody{check, c.caller()})
		if err != nil {
			return nil, err
		}
		items, size = append(items, item), size+len(item)
	}
	batch := batchResponse{expected: len(items)}
	r := request{method: http.MethodPost, path: "batch-check", body: map[string]any{"items": items}}
	if err := c.call(ctx, r, &batch); err != nil {
		return nil, err
	}
	results := make([]Result, len(items))
	for i, item := range batch.Results {
		if item.Error != nil {
			results[i].Err = item.Error
		} else {
			c.warnings.record(ctx, item.OK.Warnings)
			results[i] = evaluate(checks[i], item.OK)
		}
	}
	return results, nil
}

// evaluate converts a response to a result. No other function produces an ALLOW.
func evaluate(check CheckRequest, answer Answer) Result {
	switch {
	case !answer.valid() || answer.Revision < check.MinRevision:
		return Result{Err: invalidAnswer("the response has no decision or is older than MinRevision", NotApplied)}
	case answer.Decision == "allow":
		return Result{Answer: answer}
	default:
		return Result{answer, &DeniedError{answer}}
	}
}
