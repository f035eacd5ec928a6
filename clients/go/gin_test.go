package refrain_test

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"refrain.example/refrain"
	"refrain.example/refrain/refraintest"
)

type ginContext struct{ aborted bool }

func (c *ginContext) Abort() { c.aborted = true }

func TestGinContinuesOnlyAfterAllow(t *testing.T) {
	stub := new(refraintest.StubClient).Allow("sale").
		Deny("sale", refrain.Account("denied")).
		Fail("sale", nil, refrain.Account("outage"))
	fallback := func(http.ResponseWriter, *http.Request, error) {}
	for _, test := range []struct {
		account   string
		onRefusal func(http.ResponseWriter, *http.Request, error)
		status    int
		allowed   bool
	}{
		{"allowed", nil, 200, true},
		{"denied", nil, 403, false},
		{"", nil, 403, false},
		{"outage", nil, 503, false},
		{"denied", fallback, 200, false},
	} {
		identify := func(*http.Request) refrain.Person {
			return refrain.Person{refrain.Account(test.account)}
		}
		guard := refrain.Guard{Purpose: "sale", Identify: identify, OnRefusal: test.onRefusal}
		c := new(ginContext)
		request, response := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
		guard.GinWith(stub, c, response, &request)
		_, hasAnswer := refrain.AnswerFrom(request.Context())
		if response.Code != test.status || c.aborted == test.allowed || hasAnswer != test.allowed {
			t.Errorf("%+v: status %d, aborted %t, answer %t", test, response.Code, c.aborted, hasAnswer)
		}
	}
}

func TestGinAbortsAfterPanic(t *testing.T) {
	c := new(ginContext)
	defer func() {
		if recover() == nil || !c.aborted {
			t.Error("want a panic and an aborted chain")
		}
	}()
	guard := refrain.Guard{Identify: func(*http.Request) refrain.Person { panic("no session") }}
	request := httptest.NewRequest("GET", "/", nil)
	guard.Gin(c, httptest.NewRecorder(), &request)
}
