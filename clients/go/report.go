package refrain

import (
	"context"
	"net/http"
	"time"
)

// Processing describes one use of a person's data.
type Processing struct {
	Person  Person `json:"identifiers"`
	Purpose string `json:"purpose"`
	// ProcessedAt defaults to the current time.
	ProcessedAt time.Time `json:"processed_at"`
	// DecisionID or Stamp proves that the service ran a check.
	DecisionID string `json:"decision_id,omitempty"`
	Stamp      string `json:"stamp,omitempty"`
}

// ReportResult is the result of [Client.ReportProcessing].
type ReportResult struct {
	// Judged is the number of reports that were evaluated.
	Judged     int             `json:"judged"`
	Violations []Violation     `json:"violations"`
	Refused    []RefusedReport `json:"refused"`
}

// Violation identifies a report of processing that was not allowed.
type Violation struct {
	Index int `json:"index"`
	// Kind is the type of violation, such as "after_opt_out" or "no_check".
	Kind          string `json:"kind"`
	OptOutEventID string `json:"opt_out_event_id"`
}

// RefusedReport identifies a report that was not evaluated.
type RefusedReport struct {
	Index int    `json:"index"`
	Err   *Error `json:"error"`
}

func (r *ReportResult) valid() bool { return r.Violations != nil && r.Refused != nil }

// ReportProcessing reports up to 1,000 uses of data. It requires [Config.Service]. The call is not
// retried after a lost response, because the reports could be counted twice.
func (c *Client) ReportProcessing(ctx context.Context, uses ...Processing) (ReportResult, error) {
	body := struct {
		Reports []Processing `json:"reports"`
		caller
	}{append([]Processing{}, uses...), c.caller()}
	for i := range body.Reports {
		if body.Reports[i].ProcessedAt.IsZero() {
			body.Reports[i].ProcessedAt = time.Now()
		}
	}
	var result ReportResult
	r := request{method: http.MethodPost, path: "processing", body: body, effect: nonIdempotentWrite}
	if err := c.call(ctx, r, &result); err != nil {
		return ReportResult{}, err
	}
	return result, nil
}
