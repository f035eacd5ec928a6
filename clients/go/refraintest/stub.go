// Package refraintest provides a stub for unit tests of code that uses Refrain.
package refraintest

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"refrain.example/refrain"
)

// StubClient is a [refrain.Checker] that returns configured answers and errors. The zero value
// fails every call with the reason STUB_UNCONFIGURED. It is safe for concurrent use.
//
// The stub applies none of Refrain's rules: purposes and identifiers must match exactly, and a
// signal changes no answer. The latest matching configuration applies.
type StubClient struct {
	mu      sync.Mutex
	entries []entry
	signal  func() (refrain.Signal, error)
	checks  []refrain.CheckRequest
	signals []refrain.Person
}

var _ refrain.Checker = (*StubClient)(nil)

type entry struct {
	purpose string
	person  refrain.Person
	result  refrain.Result
}

// Allow configures an ALLOW for a purpose, either for everyone or for one person.
func (s *StubClient) Allow(purpose string, person ...refrain.Identifier) *StubClient {
	return s.Answer(purpose, answer("allow", "default_allow"), person...)
}

// Deny configures a DENY for a purpose, either for everyone or for one person.
func (s *StubClient) Deny(purpose string, person ...refrain.Identifier) *StubClient {
	return s.Answer(purpose, answer("deny", "opted_out"), person...)
}

// Answer configures a complete answer, for example one with the reason "essential".
func (s *StubClient) Answer(
	purpose string, answer refrain.Answer, person ...refrain.Identifier,
) *StubClient {
	result := refrain.Result{Answer: answer}
	if !result.Allowed() {
		result.Err = &refrain.DeniedError{Answer: answer}
	}
	return s.add(purpose, person, result)
}

// Fail configures an error instead of a decision. A nil error simulates an outage.
func (s *StubClient) Fail(purpose string, err error, person ...refrain.Identifier) *StubClient {
	if err == nil {
		outage := failure("CONNECTION_FAILED", "simulated outage")
		outage.Temporary = true
		err = outage
	}
	return s.add(purpose, person, refrain.Result{Err: err})
}

// OnSignal configures the result of [StubClient.ReportSignal].
func (s *StubClient) OnSignal(signal refrain.Signal, err error) *StubClient {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.signal = func() (refrain.Signal, error) { return signal, err }
	return s
}

// Checks returns the checks received so far.
func (s *StubClient) Checks() []refrain.CheckRequest {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.checks)
}

// Signals returns the person of each signal received so far.
func (s *StubClient) Signals() []refrain.Person {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.signals)
}

// Check returns the configured result. Like a node, it rejects a missing or blank identifier.
func (s *StubClient) Check(_ context.Context, check refrain.CheckRequest) (refrain.Answer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	check.Person = slices.Clone(check.Person)
	s.checks = append(s.checks, check)
	if err := identifierError(check.Person); err != nil {
		return refrain.Answer{}, err
	}
	for _, e := range s.entries {
		samePerson := containsAll(check.Person, e.person) && containsAll(e.person, check.Person)
		if e.purpose == check.Purpose && (len(e.person) == 0 || samePerson) {
			return e.result.Answer, e.result.Err
		}
	}
	message := fmt.Sprintf("the stub has no answer for %q; call Allow, Deny or Fail", check.Purpose)
	return refrain.Answer{}, failure(unconfigured, message)
}

// CheckMany returns the configured result of each check.
func (s *StubClient) CheckMany(
	ctx context.Context, checks []refrain.CheckRequest,
) []refrain.Result {
	results := make([]refrain.Result, len(checks))
	for i, check := range checks {
		results[i].Answer, results[i].Err = s.Check(ctx, check)
	}
	return results
}

// ReportSignal returns the configured result. It rejects a missing or blank identifier.
func (s *StubClient) ReportSignal(
	_ context.Context, person refrain.Person,
) (refrain.Signal, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.signals = append(s.signals, slices.Clone(person))
	if err := identifierError(person); err != nil {
		return refrain.Signal{}, err
	}
	if s.signal == nil {
		return refrain.Signal{}, failure(unconfigured, "the stub expects no signal; call OnSignal")
	}
	return s.signal()
}

func (s *StubClient) add(purpose string, person refrain.Person, result refrain.Result) *StubClient {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries = slices.Insert(s.entries, 0, entry{purpose, slices.Clone(person), result})
	return s
}

func identifierError(person refrain.Person) error {
	var err *refrain.Error
	switch {
	case len(person) == 0:
		err = failure("IDENTIFIERS_REQUIRED", "no identifiers were provided")
	case slices.ContainsFunc(person, isBlank):
		err = failure("IDENTIFIER_INVALID", "an identifier is blank")
	default:
		return nil
	}
	err.Status = http.StatusBadRequest
	return err
}

func isBlank(id refrain.Identifier) bool {
	text := id.Value + id.SHA256 + id.Token
	return strings.TrimSpace(id.Type) == "" || strings.TrimSpace(text) == ""
}

func containsAll(person, wanted refrain.Person) bool {
	missing := func(id refrain.Identifier) bool { return !slices.Contains(person, id) }
	return !slices.ContainsFunc(wanted, missing)
}

func answer(decision, reason string) refrain.Answer {
	return refrain.Answer{
		Decision: decision, Reason: reason,
		Revision: 1, DecisionID: "stub", EvaluatedAt: time.Now(),
	}
}

const unconfigured = "STUB_UNCONFIGURED"

func failure(reason, message string) *refrain.Error {
	return &refrain.Error{Reason: reason, Message: message, Outcome: refrain.NotApplied}
}
