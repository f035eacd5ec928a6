package refrain

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

func TestCookieMatchesSharedVectors(t *testing.T) {
	if _, err := os.Stat("../../proto/refrain"); err != nil {
		t.Skip("the vectors are not part of the released module")
	}
	var vectors []struct {
		Cookie            string
		Allowed, Denied   []string
		DeniedIfAnonymous []string `json:"denied_if_anonymous"`
	}
	data, err := os.ReadFile("../../tests/browser/cookies.json")
	if err = errors.Join(err, json.Unmarshal(data, &vectors)); err != nil {
		t.Fatal(err)
	}
	for _, vector := range vectors {
		t.Run(vector.Cookie, func(t *testing.T) {
			header := http.Header{"Cookie": {vector.Cookie}}
			for _, purpose := range append(vector.Allowed, vector.Denied...) {
				denied := slices.Contains(vector.Denied, purpose)
				equal(t, CookieDenies(header, purpose, true), denied)
				equal(t, CookieDenies(header, purpose, false), denied || slices.Contains(vector.DeniedIfAnonymous, purpose))
			}
		})
	}
}

func TestOversizedCookieDeniesEveryPurpose(t *testing.T) {
	for _, size := range []int{4096, 4097} {
		header := http.Header{"Cookie": {"refrain_choices=1~a-b-" + strings.Repeat("0", size-6)}}
		equal(t, CookieDenies(header, "sale", false), size > 4096)
	}
}

func TestGuardAppliesTheCookieOnlyToANonessentialAllow(t *testing.T) {
	for _, test := range []struct{ decision, reason, cookie, denial string }{
		{"allow", "default_allow", "1~sale-b-5", "BROWSER_OPT_OUT"},
		{"allow", "default_allow", "1~sharing-b-5", ""},
		{"allow", "opted_in", "1~sale-a-5~sale-c-6", ""},
		{"allow", "essential", "1~*-b-5", ""},
		{"deny", "opted_out", "1~sale-i-5", "opted_out"},
		{"deny", "opted_out", "1~sale-b-5", "opted_out"},
	} {
		client := fakeNode(t, func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"decision":%q,"reason":%q,"revision":1,"decision_id":"d"}`, test.decision, test.reason)
		})
		denied := new(DeniedError)
		guard := Guard{Client: client, Purpose: "sale", Identify: func(*http.Request) Person { return ada }}
		guard.OnRefusal = func(w http.ResponseWriter, r *http.Request, err error) {
			equal(t, errors.As(err, &denied) && denied.Answer.Decision == "deny", true)
			refuse(w, r, err)
		}
		request, response := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
		request.Header["Cookie"] = []string{"a=b", "refrain_choices=" + test.cookie}
		guard.Wrap(http.NotFoundHandler()).ServeHTTP(response, request)
		equal(t, denied.Answer.Reason, test.denial)
		equal(t, denied.Answer.DecisionID != "", test.decision == "deny")
		equal(t, response.Code == http.StatusForbidden, test.denial != "")
	}
}

func TestGuardForwardsGPCIfAnyValueIsOne(t *testing.T) {
	for values, status := range map[string]int{"1": 503, "0|1": 503, "0, 1": 503, "1,0": 503, "0|11": 404, "": 404} {
		// The signal is spooled, so the guard responds with 503 if it forwards one.
		responses := map[string]string{"check": answer("allow"), "signals": `{"in_force":false}`}
		client := fakeNode(t, func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, responses[path.Base(r.URL.Path)]) })
		guard := Guard{Client: client, Purpose: "sale", ForwardGPC: true, Identify: func(*http.Request) Person { return ada }}
		request, response := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
		request.Header["Sec-Gpc"] = strings.Split(values, "|")
		guard.Wrap(http.NotFoundHandler()).ServeHTTP(response, request)
		equal(t, response.Code, status)
	}
}

func TestGuardPassesGPCWithoutRecordingIt(t *testing.T) {
	for values, want := range map[string]string{"1": "true", "0|1": "true", "0, 1": "true", "0|11": "", "": ""} {
		client := fakeNode(t, func(w http.ResponseWriter, r *http.Request) {
			var body map[string]json.RawMessage
			equal(t, json.NewDecoder(r.Body).Decode(&body), nil)
			equal(t, path.Base(r.URL.Path), "check")
			equal(t, string(body["gpc"]), want)
			fmt.Fprint(w, answer("allow"))
		})
		guard := Guard{Client: client, Purpose: "sale", Identify: func(*http.Request) Person { return ada }}
		request, response := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
		request.Header["Sec-Gpc"] = strings.Split(values, "|")
		guard.Wrap(http.NotFoundHandler()).ServeHTTP(response, request)
		equal(t, response.Code, http.StatusNotFound)
	}
}
