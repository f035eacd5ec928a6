package refraintest

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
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
