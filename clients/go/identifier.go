package refrain

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log/slog"
	"unicode/utf8"
)

// Identifier identifies a person. Set Type and exactly one other field.
type Identifier struct {
	Type  string
	Value string
	// SHA256 is the hex hash of the normalized value.
	SHA256 string
	// Token is a subject token.
	Token string
}

// Person lists up to 16 identifiers of the same person.
type Person []Identifier

// Email returns the identifier for an email address.
func Email(value string) Identifier { return Identifier{Type: "email", Value: value} }

// Phone returns the identifier for a phone number.
func Phone(value string) Identifier { return Identifier{Type: "phone", Value: value} }

// Account returns the identifier for an account ID.
func Account(value string) Identifier { return Identifier{Type: "account", Value: value} }

// Device returns the identifier for a device ID.
func Device(value string) Identifier { return Identifier{Type: "device", Value: value} }

// String returns the type without the value.
func (i Identifier) String() string { return i.Type + ":..." }

// LogValue hides the value from log/slog. It has no effect on a struct that contains the identifier.
func (i Identifier) LogValue() slog.Value { return slog.StringValue(i.String()) }

// LogValue hides the values from log/slog. It has no effect on a struct that contains the person.
func (p Person) LogValue() slog.Value { return slog.StringValue(fmt.Sprint([]Identifier(p))) }

// MarshalJSON omits exact duplicates, and replaces malformed identifiers with an empty one. The
// node rejects that identifier, but still decides the rest of a batch and records an opt-out for
// the others.
func (p Person) MarshalJSON() ([]byte, error) {
	list, seen := []map[string]string{}, map[Identifier]bool{}
	for _, i := range p {
		if !seen[i] {
			seen[i] = true
			list = append(list, i.fields())
		}
	}
	return json.Marshal(list)
}

func (i Identifier) fields() map[string]string {
	hash, err := hex.DecodeString(i.SHA256)
	switch text := i.Value + i.Token; {
	// The JSON encoder would replace invalid UTF-8, and the result would identify someone else.
	case !utf8.ValidString(text) || len(text) > 512 || len(i.Type) > 32:
	case i.SHA256 == "" && i.Token == "":
		return map[string]string{"type": i.Type, "value": i.Value}
	case i.SHA256 == "" && i.Value == "":
		return map[string]string{"type": i.Type, "token": i.Token}
	case text == "" && err == nil && len(hash) == 32:
		return map[string]string{"type": i.Type, "sha256": i.SHA256}
	}
	return map[string]string{"type": "invalid", "value": ""}
}
