package refraintest

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"refrain.example/refrain"
)

var ada, bob = refrain.Email("ada@example.com"), refrain.Email("bob@example.com")

func TestGuardAdmitsOnlyAConfiguredAllow(t *testing.T) {
	const purpose = "marketing.email"
	allowing := func() *StubClient { return new(StubClient).Allow(purpose) }
	person := refrain.Person{refrain.Device("7"), ada}
	identify := func(*http.Request) refrain.Person { return person }
	guard := refrain.Guard{Purpose: purpose, Identify: identify, ForwardGPC: true}
	for name, test := range map[string]struct {
		stub   *StubClient
		gpc    string
		status int
	}{
		"unconfigured":      {new(StubClient), "", 503},
		"parent purpose":    {new(StubClient).Allow("marketing"), "", 503},
		"denied":            {allowing().Deny(purpose, person...), "", 403},
		"partial person":    {new(StubClient).Allow(purpose, ada), "", 503},
		"other denied":      {allowing().Deny(purpose, bob), "", 200},
		"empty answer":      {allowing().Answer(purpose, refrain.Answer{}), "", 403},
		"outage":            {allowing().Fail(purpose, nil), "", 503},
		"unexpected signal": {allowing(), "1", 503},
		"recorded signal":   {allowing().OnSignal(refrain.Signal{}, nil), "1", 200},
		"spooled signal":    {allowing().OnSignal(refrain.Signal{Spooled: true}, nil), "1", 503},
	} {
		request, response := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
		request.Header.Set("Sec-GPC", test.gpc)
		handler := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
		guard.WrapWith(test.stub, handler).ServeHTTP(response, request)
		if response.Code != test.status || (len(test.stub.Signals()) == 1) != (test.gpc == "1") {
			t.Errorf("%s: status %d, signals %v", name, response.Code, test.stub.Signals())
		}
	}
}

func TestBatchReturnsEachConfiguredResult(t *testing.T) {
	broken := errors.New("broken")
	stub := new(StubClient).Allow("sale").Fail("sale", broken, bob)
	got := stub.CheckMany(context.Background(), []refrain.CheckRequest{
		{Purpose: "sale", Person: refrain.Person{ada}},
		{Purpose: "sale", Person: refrain.Person{bob}},
		{Purpose: "sale"},
	})
	if !got[0].Allowed() || got[1].Err != broken || got[2].Err == nil || len(stub.Checks()) != 3 {
		t.Errorf("results %v, checks %v", got, stub.Checks())
	}
}

func TestMissingOrBlankIdentifierIsRejected(t *testing.T) {
	ctx := context.Background()
	stub := new(StubClient).Allow("sale").OnSignal(refrain.Signal{}, nil)
	for i, test := range []struct {
		person refrain.Person
		reason string
	}{
		{nil, "IDENTIFIERS_REQUIRED"},
		{refrain.Person{refrain.Account("")}, "IDENTIFIER_INVALID"},
		{refrain.Person{ada, refrain.Account(" \t")}, "IDENTIFIER_INVALID"},
	} {
		_, checkErr := stub.Check(ctx, refrain.CheckRequest{Purpose: "sale", Person: test.person})
		_, signalErr := stub.ReportSignal(ctx, test.person)
		for _, err := range []error{checkErr, signalErr} {
			var got *refrain.Error
			if !errors.As(err, &got) || got.Reason != test.reason || got.Status != 400 {
				t.Errorf("case %d: got %v, want %s with status 400", i, err, test.reason)
			}
		}
	}
	hash := refrain.Identifier{Type: "email", SHA256: strings.Repeat("0", 64)}
	token := refrain.Identifier{Type: "email", Token: "t"}
	if _, err := stub.ReportSignal(ctx, refrain.Person{hash, token}); err != nil {
		t.Errorf("hash and token: %v", err)
	}
}
