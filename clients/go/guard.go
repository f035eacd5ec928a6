package refrain

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
)

// Checker is the part of [Client] that a [Guard] uses. Package refraintest provides a stub.
type Checker interface {
	Check(ctx context.Context, check CheckRequest) (Answer, error)
	ReportSignal(ctx context.Context, person Person) (Signal, error)
}

// Guard is net/http middleware that calls a handler only after an ALLOW. It responds with 403
// after a DENY or if the person cannot be identified, and with 503 if there is no decision.
//
// Unless the purpose is essential, an opt-out in the browser script's cookie turns an ALLOW into a
// [*DeniedError] with the reason BROWSER_OPT_OUT. The header "Sec-GPC: 1" sets [CheckRequest.GPC].
type Guard struct {
	Client  *Client
	Purpose string
	// Identify returns the person whose data the request would use.
	Identify func(*http.Request) Person
	// ForwardGPC also records a "Sec-GPC: 1" header before the check. It requires the opt_out
	// permission.
	ForwardGPC bool
	// OnRefusal replaces the 403 and 503 responses, for example with a page without
	// personalization.
	OnRefusal func(http.ResponseWriter, *http.Request, error)
}

type answerKey struct{}

// Wrap returns the guarded handler.
func (g Guard) Wrap(next http.Handler) http.Handler {
	return g.WrapWith(g.Client, next)
}

// WrapWith is like [Guard.Wrap], but calls checker instead of g.Client, which may then be nil.
func (g Guard) WrapWith(checker Checker, next http.Handler) http.Handler {
	if g.OnRefusal == nil {
		g.OnRefusal = refuse
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer, err := g.check(checker, r)
		if err != nil {
			g.OnRefusal(w, r, err)
			return
		}
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), answerKey{}, answer)))
	})
}

// AnswerFrom returns the ALLOW with which a [Guard] admitted a request.
func AnswerFrom(ctx context.Context) (Answer, bool) {
	answer, ok := ctx.Value(answerKey{}).(Answer)
	return answer, ok
}

func (g Guard) check(checker Checker, r *http.Request) (Answer, error) {
	person := g.Identify(r)
	// Some proxies join repeated headers with commas.
	gpc := slices.Contains(splitHeader(r.Header, "Sec-GPC", ","), "1")
	if gpc && g.ForwardGPC {
		signal, err := checker.ReportSignal(r.Context(), person)
		if err != nil {
			return Answer{}, err
		}
		if signal.Spooled {
			return Answer{}, &Error{Reason: "SIGNAL_SPOOLED", Message: "the privacy signal is not in effect yet", Outcome: Unknown}
		}
	}
	answer, err := checker.Check(r.Context(), CheckRequest{Person: person, Purpose: g.Purpose, GPC: gpc})
	// A Checker other than Client could return a nil error without an ALLOW.
	if err == nil && answer.Decision == "deny" {
		return answer, &DeniedError{answer}
	}
	if err == nil && answer.Decision != "allow" {
		return Answer{}, invalidAnswer("the checker returned no decision", NotApplied)
	}
	if err == nil && answer.Reason != "essential" && CookieDenies(r.Header, g.Purpose, true) {
		// The decision ID is omitted, because it would prove an ALLOW.
		denial := Answer{Decision: "deny", Reason: "BROWSER_OPT_OUT", Revision: answer.Revision, EvaluatedAt: answer.EvaluatedAt}
		return denial, &DeniedError{denial}
	}
	return answer, err
}

func refuse(w http.ResponseWriter, r *http.Request, err error) {
	var denied *DeniedError
	var failure *Error
	status := http.StatusServiceUnavailable
	if errors.As(err, &denied) || errors.As(err, &failure) && failure.isBadIdentifier() {
		status = http.StatusForbidden
	} else {
		slog.ErrorContext(r.Context(), "refrain: no decision", "error", err)
	}
	w.Header().Set("Cache-Control", "no-store")
	http.Error(w, http.StatusText(status), status)
}
