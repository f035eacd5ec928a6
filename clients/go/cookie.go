package refrain

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
)

const maxCookieBytes = 4096

var cookieEntry = regexp.MustCompile(`^(\*|[a-z][a-z0-9_.]*)-([bgaxic])-[0-9]+(?:-[0-9]+)?$`)

// CookieDenies reports whether the browser script's cookie in a request's header denies the
// purpose. A malformed cookie denies every purpose, so do not call it for an essential one. A
// result of false is not an ALLOW.
func CookieDenies(header http.Header, purpose string, signedIn bool) bool {
	// Request.Cookies would drop a malformed cookie. Some proxies join headers with commas.
	for _, pair := range splitHeader(header, "Cookie", ";,") {
		name, value, found := strings.Cut(pair, "=")
		if found && name == "refrain_choices" && choicesDeny(value, purpose, signedIn) {
			return true
		}
	}
	return false
}

// splitHeader returns the trimmed parts of all headers with the name.
func splitHeader(header http.Header, name, separators string) []string {
	isSeparator := func(r rune) bool { return strings.ContainsRune(separators, r) }
	parts := strings.FieldsFunc(strings.Join(header.Values(name), ","), isSeparator)
	for i, part := range parts {
		parts[i] = strings.TrimSpace(part)
	}
	return parts
}

func choicesDeny(value, purpose string, signedIn bool) bool {
	if len(value) >= 2 && value[0] == '"' && value[len(value)-1] == '"' {
		value = value[1 : len(value)-1]
	}
	if len(value) > maxCookieBytes {
		return true
	}
	parts := strings.Split(value, "~")
	if parts[0] != "1" {
		return true
	}
	var optOuts, covering []string
	optIns := map[string]bool{}
	for _, entry := range parts[1:] {
		switch match := cookieEntry.FindStringSubmatch(entry); {
		case match == nil:
			return true
		case match[2] == "i" || match[2] == "c" && signedIn:
			optIns[match[1]] = true
		case match[2] != "c":
			optOuts = append(optOuts, match[1])
		}
	}
	for optIn := range optIns {
		if within(purpose, optIn) {
			covering = append(covering, optIn)
		}
	}
	// An opt-in overrides an opt-out of the same purpose, or a broader one if it covers the purpose.
	return slices.ContainsFunc(optOuts, func(optOut string) bool {
		return (within(purpose, optOut) || within(optOut, purpose)) && !optIns[optOut] &&
			!slices.ContainsFunc(covering, func(optIn string) bool { return within(optIn, optOut) })
	})
}

func within(inner, outer string) bool {
	return outer == "*" || inner == outer || strings.HasPrefix(inner, outer+".")
}
