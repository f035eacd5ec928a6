package refrain

import (
	"context"
	"net/http"
	"time"
)

// LinkIdentifiersRequest links identifiers that belong to one person.
type LinkIdentifiersRequest struct {
	// Person must have at least two identifiers, or one if Region is set.
	Person Person `json:"identifiers"`
	// RequestID is the idempotency key, from [Client.NewRequestID]. The default is a new one.
	RequestID string `json:"-"`
	// Region is the person's region, which is stored for each identifier. It requires the opt_in
	// permission if it turns a default DENY into an ALLOW.
	Region string `json:"region,omitempty"`
}

// IdentifierLink is the result of [Client.LinkIdentifiers].
type IdentifierLink struct {
	// Changed is false, and EventID is empty, if the link and the region were already stored.
	Changed   bool   `json:"changed"`
	EventID   string `json:"event_id"`
	Revision  uint64 `json:"revision"`
	RequestID string `json:"request_id"`
	// JoinedAccounts reports that a shared address joined two accounts into one person.
	JoinedAccounts bool     `json:"joined_accounts"`
	Warnings       Warnings `json:"warnings"`
	// RemainingOptOuts lists the purposes that are denied for the person after the link.
	RemainingOptOuts *RemainingOptOuts `json:"remaining_opt_outs"`
	// MissingConsents lists the purposes whose consent the person has, but a linked address lacks.
	MissingConsents *PurposeList `json:"missing_consents"`
}

// PurposeList is held by pointer, which keeps [IdentifierLink] comparable.
type PurposeList []string

// List returns the purposes that the caller may check, or nil if there are none.
func (p *PurposeList) List() []string {
	if p == nil {
		return nil
	}
	return *p
}

// RemainingOptOuts is held by pointer, which keeps [IdentifierLink] comparable.
type RemainingOptOuts []RemainingOptOut

// List returns the opt-outs whose purposes the caller may check, or nil if there are none.
func (r *RemainingOptOuts) List() []RemainingOptOut {
	if r == nil {
		return nil
	}
	return *r
}

// RemainingOptOut is an opt-out that is in effect after an opt-in or a link.
type RemainingOptOut struct {
	Purpose string `json:"purpose"`
	// Named is false if the purpose is denied only for a linked identifier.
	Named bool `json:"named"`
	// Outranked reports that a check that includes the person's address allows the purpose anyway.
	Outranked bool `json:"outranked"`
}

func (l *IdentifierLink) valid() bool {
	return l.Revision > 0 && l.RequestID != "" && (!l.Changed || l.EventID != "")
}

// LinkIdentifiers makes an opt-out for any of the identifiers apply to all of them, for example
// after an address change. Like [Client.OptOut], it ignores the cancellation of ctx.
func (c *Client) LinkIdentifiers(
	ctx context.Context, r LinkIdentifiersRequest,
) (IdentifierLink, error) {
	header := c.writeHeader(r.RequestID)
	write := request{http.MethodPost, "identifiers:link", header, r, idempotentWrite}
	var link IdentifierLink
	if err := c.call(context.WithoutCancel(ctx), write, &link); err != nil {
		return IdentifierLink{}, err
	}
	c.warnings.record(ctx, link.Warnings)
	return link, nil
}

// ErasePersonRequest erases a person, or previews the erasure.
type ErasePersonRequest struct {
	Person Person `json:"identifiers"`
	// Linked also erases the linked identifiers.
	Linked bool `json:"linked,omitempty"`
	// RelatedNamespaces also covers the namespace's parent, siblings and children.
	RelatedNamespaces bool `json:"related_namespaces,omitempty"`
	// SeveralAccounts confirms that all accounts that share the identifiers are meant.
	SeveralAccounts bool `json:"several_accounts,omitempty"`
	// Preview describes the erasure without performing it.
	Preview bool `json:"preview,omitempty"`
	// Scope, from a preview, fails the call unless it would erase the same identifiers.
	Scope string `json:"scope,omitempty"`
	// RequestID is the idempotency key, from [Client.NewRequestID]. The default is a new one.
	RequestID string `json:"-"`
}

// Erasure is the result of [Client.ErasePerson]. A preview has no EventID, Revision or
// Confirmation.
type Erasure struct {
	Namespaces []string `json:"namespaces"`
	// IdentifierTypes has one entry per covered identifier.
	IdentifierTypes []string `json:"identifier_types"`
	// OtherIdentifiers is the number of linked identifiers that are not covered.
	OtherIdentifiers int `json:"other_identifiers"`
	// OtherNamespaces is the number of related namespaces that are not covered.
	OtherNamespaces int `json:"other_namespaces"`
	// IncompleteNamespaces lack a link, so they retain any data about some linked identifiers.
	IncompleteNamespaces []string `json:"incomplete_namespaces"`
	// UnchangedGroups has the types of the groups named beside the person. They are not erased.
	UnchangedGroups []string `json:"unchanged_groups"`
	// NeedsSeveralAccounts is set in a preview if the erasure would fail with SEVERAL_ACCOUNTS.
	NeedsSeveralAccounts bool `json:"needs_several_accounts"`
	// OptedOutDevices counts, in a preview, the devices that lose events and stay opted out.
	OptedOutDevices int `json:"opted_out_devices"`
	// Events is nil while the node is indexing its journal.
	Events *ErasedEvents `json:"events"`
	Scope  string        `json:"scope"`
	// RemovedBy is the time by which every running node removes the events.
	RemovedBy time.Time `json:"removed_by"`
	EventID   string    `json:"event_id"`
	Revision  uint64    `json:"revision"`
	// Confirmation is a signed HTML document that names the person.
	Confirmation string `json:"confirmation"`
	RequestID    string `json:"request_id"`
}

// ErasedEvents counts a person's earlier events.
type ErasedEvents struct {
	Removed uint64 `json:"removed"`
	// Kept is the number of events that also concern other people or the cluster.
	Kept uint64 `json:"kept"`
}

type erasureResponse struct {
	Erasure
	preview bool
}

func (e *erasureResponse) valid() bool {
	recorded := e.EventID != "" && e.Revision > 0 && e.Confirmation != ""
	return e.Scope != "" && e.Namespaces != nil && (e.preview || recorded)
}

// ErasePerson erases a person. Only an opt-out of all purposes remains for each identifier. This
// cannot be undone.
func (c *Client) ErasePerson(ctx context.Context, r ErasePersonRequest) (Erasure, error) {
	erase := request{method: http.MethodPost, path: "people:erase", body: r}
	if !r.Preview {
		erase.header, erase.effect = c.writeHeader(r.RequestID), idempotentWrite
	}
	erasure := erasureResponse{preview: r.Preview}
	if err := c.call(ctx, erase, &erasure); err != nil {
		return Erasure{}, err
	}
	return erasure.Erasure, nil
}
