package refrain

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// Programs compare these types and use them as map keys.
var _ = map[struct {
	Result
	DeniedError
	IdentifierLink
}]bool{}

func captureLog(t *testing.T) *strings.Builder {
	output, previous := new(strings.Builder), log.Writer()
	log.SetOutput(output)
	t.Cleanup(func() { log.SetOutput(previous) })
	return output
}

func warningNode(t *testing.T, warnings any) *Client {
	body := map[string]any{"decision": "allow", "revision": 1, "decision_id": "d", "warnings": warnings}
	return fakeNode(t, func(w http.ResponseWriter, _ *http.Request) {
		equal(t, json.NewEncoder(w).Encode(body), nil)
	})
}

func guardStatus(client *Client, next http.HandlerFunc) int {
	guard := Guard{Client: client, Purpose: "sale", Identify: func(*http.Request) Person { return ada }}
	response := httptest.NewRecorder()
	guard.Wrap(next).ServeHTTP(response, httptest.NewRequest("GET", "/", nil))
	return response.Code
}

func TestConcurrentGuardsLogAWarningOnce(t *testing.T) {
	warnings := NewWarnings(Warning{Reason: "TYPE_UNKNOWN", IdentifierType: "acount"})
	client, output := warningNode(t, warnings), captureLog(t)
	var group sync.WaitGroup
	for i := 0; i < 16; i++ {
		group.Add(1)
		go func() {
			defer group.Done()
			equal(t, guardStatus(client, func(_ http.ResponseWriter, r *http.Request) {
				answer, _ := AnswerFrom(r.Context())
				equal(t, answer.Warnings, warnings)
			}), 200)
		}()
	}
	group.Wait()
	equal(t, strings.Count(output.String(), "TYPE_UNKNOWN"), 1)
}

func TestWarningLogIsBounded(t *testing.T) {
	var list []Warning
	for i := 0; i < 300; i++ {
		list = append(list, Warning{Reason: "TYPE_UNKNOWN", IdentifierType: fmt.Sprint("t", i)})
	}
	client, output := warningNode(t, list), captureLog(t)
	answer, _ := client.Check(context.Background(), CheckRequest{Person: ada})
	equal(t, len(answer.Warnings.List()), 300)
	equal(t, len(client.warnings.logged), maxLoggedWarnings)
	equal(t, strings.Count(output.String(), "TYPE_UNKNOWN"), maxLoggedWarnings)
	equal(t, strings.Count(output.String(), "not logged"), 1)
}

func TestMalformedWarningsDoNotChangeADecision(t *testing.T) {
	captureLog(t)
	for _, warnings := range []any{nil, 7, []any{nil, "text"}} {
		_, err := warningNode(t, warnings).Check(context.Background(), CheckRequest{Person: ada})
		equal(t, err, nil)
	}
}

func TestGuardLogsAnUndeclaredType(t *testing.T) {
	for reason, status := range map[string]int{"IDENTIFIER_TYPE_UNDECLARED": 503, "IDENTIFIER_INVALID": 403} {
		output := captureLog(t)
		client := fakeNode(t, func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"type":"urn:refrain:x","reason":"`+reason+`"}`, http.StatusBadRequest)
		})
		equal(t, guardStatus(client, http.NotFound), status)
		equal(t, strings.Contains(output.String(), reason), status == 503)
	}
}

func TestLinksLogTheirWarnings(t *testing.T) {
	output := captureLog(t)
	client := fakeNode(t, func(w http.ResponseWriter, r *http.Request) {
		warnings := []Warning{{Reason: "TYPE_UNKNOWN", IdentifierType: r.URL.Path}}
		body := map[string]any{"path": "/u/a", "expires_at": "2030-01-01T00:00:00Z", "warnings": warnings}
		equal(t, json.NewEncoder(w).Encode(body), nil)
	})
	_, err := client.UnsubscribeLink(context.Background(), ada, "sale")
	equal(t, err, nil)
	_, err = client.PageLink(context.Background(), PageLinkRequest{Person: ada})
	equal(t, err, nil)
	equal(t, strings.Count(output.String(), "TYPE_UNKNOWN"), 2)
}

func TestWritesReportOutrankedPurposesAndMissingConsents(t *testing.T) {
	client := fakeNode(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"event_id": "e", "revision": 1, "changed": true, "request_id": "r",
			"outranked_purposes": ["sale"], "missing_consents": ["analytics"]}`)
	})
	change, err := client.OptOut(context.Background(), OptOutRequest{Person: ada, Purposes: []string{"sale"}})
	equal(t, err, nil)
	equal(t, fmt.Sprint(change.OutrankedPurposes.List()), "[sale]")
	link, err := client.LinkIdentifiers(context.Background(), LinkIdentifiersRequest{Person: ada})
	equal(t, err, nil)
	equal(t, fmt.Sprint(link.MissingConsents.List()), "[analytics]")
}
