// These tests cover what is specific to this client. The shared behavior is in tests/conformance.
package refrain

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"time"
)

const change = `{"event_id":"e","revision":2,"received_at":"2100-01-01T00:00:00Z"}`

var ada = Person{Email("ada@example.com")}

func answer(decision string) string {
	return `{"decision":"` + decision + `","revision":1,"decision_id":"d"}`
}

func fakeNode(t *testing.T, handler http.HandlerFunc) *Client {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	client, err := New(Config{Endpoints: []string{server.URL}, Deadline: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	return client
}

func equal[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestInvalidSettingsAreRejected(t *testing.T) {
	node := []string{"node:7400"}
	for _, config := range []Config{
		{},
		{Endpoints: []string{""}},
		{Endpoints: []string{"ftp://node:1"}},
		{Endpoints: []string{"node:7400/path"}},
		{Endpoints: []string{"user:secret@node:7400"}},
		{Endpoints: node, Deadline: 5},
		{Endpoints: node, Token: "a\nb"},
		{Endpoints: node, Token: "a", TokenFile: "b"},
	} {
		if _, err := New(config); err == nil {
			t.Errorf("accepted %+v", config)
		}
	}
}

func TestMalformedIdentifierIsNeverSentAsAnotherValue(t *testing.T) {
	person := Person{Account("7"), Account("7"), Account("\xff"), {Type: "email", Value: "a", Token: "b"}}
	data, err := json.Marshal(person)
	equal(t, err, nil)
	invalid := `{"type":"invalid","value":""}`
	equal(t, string(data), `[{"type":"account","value":"7"},`+invalid+","+invalid+"]")
}

func TestOptInSendsItsOptions(t *testing.T) {
	client := fakeNode(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		equal(t, string(body), `{"identifiers":[{"type":"email","value":"ada@example.com"}],"preferences":{"sale":"in"},`+
			`"region":"DE","evidence":{"statement":"form"},"valid_for_days":3}`)
		equal(t, r.Header.Get("If-Match")+r.Header.Get("Idempotency-Key"), `"0"key`)
		fmt.Fprint(w, change)
	})
	options := WriteOptions{RequestID: "key", IfLastRevision: new(uint64), Region: "DE"}
	result, err := client.OptIn(context.Background(), OptInRequest{
		Person: ada, Purposes: []string{"sale"}, Evidence: Evidence{Statement: "form"}, ValidForDays: 3, WriteOptions: options,
	})
	equal(t, err, nil)
	equal(t, strings.Replace(client.NewRequestID(), "-", "", 1)[:12], fmt.Sprintf("%012x", result.ReceivedAt.UnixMilli()+1))
}

func TestCancellationStopsACheckButNotAnOptOut(t *testing.T) {
	client := fakeNode(t, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, change) })
	ctx, cancel := context.WithCancelCause(context.Background())
	cancel(context.DeadlineExceeded)
	_, err := client.Check(ctx, CheckRequest{Person: ada, Purpose: "sale"})
	equal(t, errors.Is(err, context.Canceled), true)
	_, err = client.OptOut(ctx, OptOutRequest{Person: ada, Purposes: []string{"sale"}})
	equal(t, err, nil)
}

func TestCloseEndsAWaitingWatch(t *testing.T) {
	client := fakeNode(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, "event: heartbeat\ndata: {\"revision\":4}\n\n")
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	})
	watch, err := client.Watch(context.Background(), WatchRequest{})
	if err != nil {
		t.Fatal(err)
	}
	go watch.Close()
	_, err = watch.Next()
	equal(t, errors.Is(err, context.Canceled), true)
}

func TestGuardAdmitsARequestOnlyAfterAnAllow(t *testing.T) {
	for _, test := range []struct {
		check, signals string
		status         int
	}{
		{answer("allow"), change, 200},
		{answer("deny"), change, 403},
		{answer("maybe"), change, 503},
		{answer("allow"), `{"in_force":false}`, 503},
		{answer("allow"), `{}`, 503},
	} {
		responses := map[string]string{"check": test.check, "signals": test.signals}
		client := fakeNode(t, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, responses[path.Base(r.URL.Path)]) })
		guard := Guard{Client: client, Purpose: "sale", ForwardGPC: true, Identify: func(*http.Request) Person { return ada }}
		request, response, admitted := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder(), false
		request.Header.Set("Sec-GPC", "1")
		guard.Wrap(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			_, admitted = AnswerFrom(r.Context())
		})).ServeHTTP(response, request)
		equal(t, response.Code, test.status)
		equal(t, admitted, test.status == 200)
	}
}

// zeroChecker returns zero values, as generated mocks do by default.
type zeroChecker struct{ Checker }

func (zeroChecker) Check(context.Context, CheckRequest) (Answer, error) { return Answer{}, nil }

func TestGuardRejectsANilErrorWithoutAnAllow(t *testing.T) {
	guard := Guard{Purpose: "sale", Identify: func(*http.Request) Person { return ada }}
	request, response := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
	guard.WrapWith(zeroChecker{}, http.NotFoundHandler()).ServeHTTP(response, request)
	equal(t, response.Code, 503)
}

func TestErasureSendsItsOptionsAndRejectsAPreviewResponse(t *testing.T) {
	client := fakeNode(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_, options, _ := strings.Cut(string(body), "],")
		equal(t, options, `"linked":true,"related_namespaces":true,"scope":"s"}`)
		fmt.Fprint(w, `{"namespaces":["default"],"scope":"s","event_id":"","revision":0}`)
	})
	_, err := client.ErasePerson(context.Background(), ErasePersonRequest{
		Person: ada, Linked: true, RelatedNamespaces: true, Scope: "s", RequestID: "key",
	})
	failure := err.(*Error)
	equal(t, failure.Reason, reasonAnswerInvalid)
	equal(t, failure.Outcome, Unknown)
	equal(t, failure.RequestID, "key")
}

func TestTLSMismatchIsNamed(t *testing.T) {
	client := fakeNode(t, func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "this port requires TLS: use https://", http.StatusBadRequest)
	})
	client.urls = append(client.urls, strings.Replace(client.urls[0], "http", "https", 1))
	for index, advice := range []string{"use https://", "use http://"} {
		_, failure := client.open(context.Background(), index, request{method: "GET"}, nil)
		equal(t, strings.HasSuffix(failure.Message, advice), true)
		equal(t, failure.Outcome, NotApplied)
	}
}
