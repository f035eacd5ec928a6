package refrain

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
)

const maxLoggedWarnings = 256

// Warning is a likely mistake in an identifier, because of which an opt-out may be missed. The
// reason GROUP_UNCHANGED is only informational: a write applied to the person and not to their
// group.
type Warning struct {
	// Reason is a stable code, such as TYPE_UNKNOWN.
	Reason         string `json:"reason"`
	IdentifierType string `json:"identifier_type"`
	// NearestType is the known type that was probably meant, or empty.
	NearestType string `json:"nearest_type"`
	Message     string `json:"message"`
}

// Warnings holds the warnings of a response. Unlike a slice, it keeps a struct such as [Answer]
// comparable. The client also logs each distinct mistake once, with log/slog.
type Warnings struct {
	encoded string
}

// NewWarnings returns the given warnings, for example for a stub's answer.
func NewWarnings(list ...Warning) Warnings {
	if len(list) == 0 {
		return Warnings{}
	}
	data, _ := json.Marshal(list)
	return Warnings{string(data)}
}

// List returns the warnings, or nil if there are none.
func (w Warnings) List() []Warning {
	if w.encoded == "" {
		return nil
	}
	var list []Warning
	_ = json.Unmarshal([]byte(w.encoded), &list)
	return list
}

// MarshalJSON encodes the result of [Warnings.List].
func (w Warnings) MarshalJSON() ([]byte, error) { return json.Marshal(w.List()) }

// UnmarshalJSON never fails, so that a malformed warning cannot change a decision.
func (w *Warnings) UnmarshalJSON(data []byte) error {
	var list []Warning
	_ = json.Unmarshal(data, &list)
	*w = NewWarnings(list...)
	return nil
}

// warningLog logs the first warning for each reason and identifier type.
type warningLog struct {
	mu     sync.Mutex
	logged map[[2]string]bool
}

func (l *warningLog) record(ctx context.Context, warnings Warnings) {
	for _, w := range warnings.List() {
		// This is normal for a service that sends the same identifiers in checks and writes.
		if w.Reason == "GROUP_UNCHANGED" {
			continue
		}
		isNew, isLast := l.add([2]string{w.Reason, w.IdentifierType})
		if isNew {
			slog.WarnContext(ctx, "refrain: "+w.Message, "reason", w.Reason)
		}
		if isLast {
			slog.WarnContext(ctx, "refrain: further identifier warnings are not logged; run `refrain doctor`")
		}
	}
}

func (l *warningLog) add(key [2]string) (isNew, isLast bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.logged[key] || len(l.logged) == maxLoggedWarnings {
		return false, false
	}
	l.logged[key] = true
	return true, len(l.logged) == maxLoggedWarnings
}
