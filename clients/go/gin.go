package refrain

import "net/http"

// GinContext is the part of *gin.Context that a [Guard] uses. The interface keeps Gin out of this
// module's dependencies.
type GinContext interface {
	Abort()
}

// Gin runs the guard as Gin middleware:
//
//	router.Use(func(c *gin.Context) { guard.Gin(c, c.Writer, &c.Request) })
//
// After an ALLOW, it replaces the request with one whose context works with [AnswerFrom].
// Otherwise, it responds like [Guard.Wrap] and aborts the handler chain.
func (g Guard) Gin(c GinContext, w http.ResponseWriter, request **http.Request) {
	g.GinWith(g.Client, c, w, request)
}

// GinWith is like [Guard.Gin], but calls checker instead of g.Client, which may then be nil.
func (g Guard) GinWith(
	checker Checker, c GinContext, w http.ResponseWriter, request **http.Request,
) {
	allowed := false
	// Deferred, because Gin resumes the chain after a panic unless the recovery handler aborts it.
	defer func() {
		if !allowed {
			c.Abort()
		}
	}()
	admit := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		*request, allowed = r, true
	})
	g.WrapWith(checker, admit).ServeHTTP(w, *request)
}
