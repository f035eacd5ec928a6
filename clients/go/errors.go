package refrain

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Outcome is the effect of a failed call.
type Outcome string

const (
	// NotApplied means that the call had no effect and never will.
	NotApplied Outcome = "not_applied"
	// OptOutsTaken means that only the call's opt-outs were recorded.
	OptOutsTaken Outcome = "opt_outs_taken"
	// Unknown means that the write may have been applied. Retry it with the same request ID.
	Unknown Outcome = "unknown"
)

// DeniedError reports that a check returned DENY.
type DeniedError struct {
	Answer Answer
}

func (e *DeniedError) Error() string {
	return "refrain: denied: " + e.Answer.Reason
}

// Error reports that a call failed or was rejected.
type Error struct {
	// Reason is a stable code, such as PURPOSE_UNKNOWN.
	Reason  string
	Message string
	// Status is the HTTP status, or 0 if there was no error response.
	Status  int
	Outcome Outcome
	// Temporary reports whether the same call may succeed later.
	Temporary  bool
	RetryAfter time.Duration
	// RequestID is the request ID of a failed write.
	RequestID string
	// RecordedIdentifiers is set if an opt-out or signal was recorded for only some identifiers. It
	// holds their positions in the Person, counted from 1.
	RecordedIdentifiers []int
	// Details holds the text fields of the node's response, such as "earliest_revision".
	Details map[string]string
	cause   error
}

func (e *Error) Error() string {
	return fmt.Sprintf("refrain: %s (%s)", e.Message, e.Reason)
}

// Unwrap returns the network or context error that caused the failure, if any.
func (e *Error) Unwrap() error {
	return e.cause
}

// UnmarshalJSON decodes a node's problem details, or the error of a batch item.
func (e *Error) UnmarshalJSON(data []byte) error {
	var fields map[string]any
	if err := json.Unmarshal(data, &fields); err != nil {
		return err
	}
	details := map[string]string{}
	for name, field := range fields {
		if text, ok := field.(string); ok {
			details[name] = text
		}
	}
	status, _ := fields["status"].(float64)
	*e = Error{Reason: details["reason"], Message: details["detail"], Status: int(status), Details: details}
	e.Temporary = status == 408 || status == 429 || status == 503 || status == 504
	switch e.Outcome = Outcome(details["outcome"]); e.Outcome {
	case NotApplied, OptOutsTaken:
	case "":
		e.Outcome = NotApplied
	default:
		e.Outcome = Unknown
	}
	return nil
}

// isBadIdentifier reports whether the person's identifiers caused the error. An undeclared type is
// a mistake in the service or the settings.
func (e *Error) isBadIdentifier() bool {
	return strings.Contains(e.Reason, "IDENTIFIER") && e.Reason != "IDENTIFIER_TYPE_UNDECLARED"
}

// locateRecorded sets RecordedIdentifiers. The node's positions refer to the request, which omits
// the person's duplicates.
func locateRecorded(err error, person Person) error {
	const field = "recorded_identifiers"
	var e *Error
	if !errors.As(err, &e) || e.Details[field] == "" {
		return err
	}
	recorded, sentAt := strings.Split(e.Details[field], ","), map[Identifier]int{}
	var positions []string
	for index, identifier := range person {
		if sentAt[identifier] == 0 {
			sentAt[identifier] = len(sentAt) + 1
		}
		if slices.Contains(recorded, strconv.Itoa(sentAt[identifier])) {
			e.RecordedIdentifiers = append(e.RecordedIdentifiers, index+1)
			positions = append(positions, strconv.Itoa(index+1))
		}
	}
	if !slices.Equal(positions, recorded) {
		e.Details[field] = strings.Join(positions, ",")
		e.Message += "; counting repeated identifiers, the recorded positions are " + e.Details[field]
	}
	return err
}

const (
	reasonAnswerInvalid  = "ANSWER_INVALID"
	reasonClientDeadline = "CLIENT_DEADLINE"
)

func invalidSetting(message string) *Error {
	return &Error{Reason: "SETTING_INVALID", Message: message, Outcome: NotApplied}
}

func invalidAnswer(message string, outcome Outcome) *Error {
	return &Error{Reason: reasonAnswerInvalid, Message: message, Outcome: outcome}
}

// fromResponse converts an HTTP error response, which may come from a proxy.
func fromResponse(response *http.Response, body []byte) *Error {
	e, status := new(Error), response.StatusCode
	if json.Unmarshal(body, e) != nil || !strings.HasPrefix(e.Details["type"], "urn:refrain:") {
		// A proxy's message is omitted, because it may repeat the request's identifiers.
		e = invalidAnswer(fmt.Sprintf("HTTP %d did not come from a Refrain node", status), Unknown)
		e.Status, e.Temporary = status, status >= 500 || status == 408 || status == 429
	}
	retryAfter := response.Header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(retryAfter, 10, 32); err == nil {
		e.RetryAfter = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(retryAfter); err == nil {
		e.RetryAfter = max(time.Until(at), 0)
	}
	return e
}
