package refrain

import (
	"context"
	"net/http"
	"strings"
	"time"
)

// PreferencesRequest asks for a person's preferences. Its fields are those of [CheckRequest].
type PreferencesRequest struct {
	Person      Person `json:"identifiers"`
	Region      string `json:"region,omitempty"`
	MinRevision uint64 `json:"min_revision,omitempty"`
}

// Preferences holds a person's recorded preferences, and the decision for each purpose.
type Preferences struct {
	Preferences []Preference `json:"preferences"`
	// Decisions are for display only. Call [Client.Check] before you process data.
	Decisions []PurposeDecision `json:"decisions"`
	Revision  uint64            `json:"revision"`
	// LastRevision is the revision of the person's last change.
	LastRevision uint64   `json:"last_revision"`
	Warnings     Warnings `json:"warnings"`
	// Regions lists the regions stored for the identifiers. It requires the audit permission.
	Regions []string `json:"regions"`
}

// Preference is the latest choice for one identifier and purpose.
type Preference struct {
	Type    string `json:"type"`
	Purpose string `json:"purpose"`
	// Change is "opt_out" or "opt_in".
	Change     string    `json:"change"`
	ReceivedAt time.Time `json:"received_at"`
}

// PurposeDecision is the decision for one purpose.
type PurposeDecision struct {
	Purpose  string `json:"purpose"`
	Decision string `json:"decision"`
	Reason   string `json:"reason"`
	// DependsOnRegion reports that the purpose is denied only because the region is unknown.
	DependsOnRegion bool `json:"depends_on_region"`
}

func (p *Preferences) valid() bool { return p.Decisions != nil && p.Revision > 0 }

// Preferences returns a person's preferences.
func (c *Client) Preferences(ctx context.Context, r PreferencesRequest) (Preferences, error) {
	body := struct {
		PreferencesRequest
		caller
	}{r, c.caller()}
	var found Preferences
	if err := c.call(ctx, request{method: http.MethodPost, path: "preferences:query", body: body}, &found); err != nil {
		return Preferences{}, err
	}
	c.warnings.record(ctx, found.Warnings)
	return found, nil
}

type linkResponse struct {
	Path     string   `json:"path"`
	Warnings Warnings `json:"warnings"`
}

func (l *linkResponse) valid() bool { return strings.HasPrefix(l.Path, "/u/") }

// UnsubscribeLink returns the path of a one-click unsubscribe link. Append it to the nodes' public
// URL.
func (c *Client) UnsubscribeLink(ctx context.Context, person Person, purposes ...string) (string, error) {
	body := map[string]any{"identifiers": person, "purposes": append([]string{}, purposes...)}
	var link linkResponse
	if err := c.call(ctx, request{method: http.MethodPost, path: "links", body: body}, &link); err != nil {
		return "", err
	}
	c.warnings.record(ctx, link.Warnings)
	return link.Path, nil
}

// SiteLinkRequest asks for a site link.
type SiteLinkRequest struct {
	Person Person `json:"identifiers"`
	// Minutes is the link's lifetime, up to 1,440. The default is 30.
	Minutes uint32 `json:"minutes,omitempty"`
	// Region is the person's region, as in [CheckRequest].
	Region string `json:"region,omitempty"`
}

// SiteLink identifies a signed-in person to the browser script. It cannot be used to opt in.
type SiteLink struct {
	// Path is relative to the nodes' public URL.
	Path      string    `json:"path"`
	ExpiresAt time.Time `json:"expires_at"`
}

func (l *SiteLink) valid() bool { return strings.HasPrefix(l.Path, "/u/") && !l.ExpiresAt.IsZero() }

// SiteLink creates a link for the browser script on your website.
func (c *Client) SiteLink(ctx context.Context, r SiteLinkRequest) (SiteLink, error) {
	body := struct {
		SiteLinkRequest
		ForSite bool `json:"for_site"`
	}{r, true}
	return c.createPageLink(ctx, body)
}

func (c *Client) createPageLink(ctx context.Context, body any) (SiteLink, error) {
	var link struct {
		SiteLink
		Warnings Warnings `json:"warnings"`
	}
	if err := c.call(ctx, request{method: http.MethodPost, path: "page-links", body: body}, &link); err != nil {
		return SiteLink{}, err
	}
	c.warnings.record(ctx, link.Warnings)
	return link.SiteLink, nil
}

// PageLinkRequest asks for a link to the preference center.
type PageLinkRequest struct {
	Person Person `json:"identifiers"`
	// Minutes is the link's lifetime, up to 1,440. The default is 30.
	Minutes uint32 `json:"minutes,omitempty"`
	// Region is the person's region, as in [CheckRequest].
	Region string `json:"region,omitempty"`
}

// PageLink opens a person's preference center.
type PageLink struct {
	// Path is relative to the nodes' public URL.
	Path      string    `json:"path"`
	ExpiresAt time.Time `json:"expires_at"`
}

// PageLink creates a link to the preference center. Anyone with the link can act as the person, so
// send it to their own address, or redirect them to it after they sign in.
func (c *Client) PageLink(ctx context.Context, r PageLinkRequest) (PageLink, error) {
	link, err := c.createPageLink(ctx, r)
	return PageLink(link), err
}
