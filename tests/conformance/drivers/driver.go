// Runs the conformance suite's calls with the Go client. See ../README.md.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"os"
	"time"

	"refrain.example/refrain"
)

type reply = map[string]any

type step struct {
	Call, Purpose   string
	Linked, Preview bool
	GPC             bool
	Scope, Region   string
	Identifiers     refrain.Person
	From            uint64
	Minutes         uint32
	MinRevision     uint64 `json:"min_revision"`
}

var watch *refrain.Watch
var warnings [][]string

func note(found refrain.Warnings) {
	for _, one := range found.List() {
		warnings = append(warnings, []string{one.Reason, one.IdentifierType, one.NearestType})
	}
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}

func outcome(result string, value any, err error) reply {
	var denied *refrain.DeniedError
	var failure *refrain.Error
	if errors.As(err, &denied) {
		return reply{"result": "deny"}
	}
	if errors.As(err, &failure) {
		return reply{
			"result": "error", "reason": failure.Reason, "outcome": failure.Outcome,
			"message": err.Error(), "recorded": failure.RecordedIdentifiers,
		}
	}
	must(err)
	return reply{"result": result, "value": value}
}

func run(client *refrain.Client, s step) reply {
	ctx, person, purposes := context.Background(), s.Identifiers, []string{s.Purpose}
	check := func(person ...refrain.Identifier) refrain.CheckRequest {
		return refrain.CheckRequest{Person: person, Purpose: s.Purpose, MinRevision: s.MinRevision, GPC: s.GPC}
	}
	switch s.Call {
	case "check":
		answer, err := client.Check(ctx, check(person...))
		note(answer.Warnings)
		return outcome("allow", nil, err)
	case "batch":
		checks, results := []refrain.CheckRequest{}, []any{}
		for _, identifier := range person {
			checks = append(checks, check(identifier))
		}
		for _, result := range client.CheckMany(ctx, checks) {
			note(result.Answer.Warnings)
			results = append(results, outcome("allow", nil, result.Err)["result"])
		}
		return reply{"results": results}
	case "opt_out":
		change, err := client.OptOut(ctx, refrain.OptOutRequest{Person: person, Purposes: purposes})
		note(change.Warnings)
		return outcome("ok", change.Revision, err)
	case "opt_in":
		evidence := refrain.Evidence{Statement: "form"}
		change, err := client.OptIn(ctx, refrain.OptInRequest{Person: person, Purposes: purposes, Evidence: evidence})
		note(change.Warnings)
		return outcome("ok", change.Revision, err)
	case "preferences":
		found, err := client.Preferences(ctx, refrain.PreferencesRequest{Person: person})
		note(found.Warnings)
		names := []string{}
		for _, preference := range found.Preferences {
			names = append(names, preference.Purpose)
		}
		return outcome("ok", names, err)
	case "regions":
		found, err := client.Preferences(ctx, refrain.PreferencesRequest{Person: person})
		names := []string{}
		for _, decision := range found.Decisions {
			if decision.DependsOnRegion {
				names = append(names, decision.Purpose)
			}
		}
		return outcome("ok", [][]string{append([]string{}, found.Regions...), names}, err)
	case "unchanged_groups":
		erasure, err := client.ErasePerson(ctx, refrain.ErasePersonRequest{Person: person, Preview: true})
		return outcome("ok", erasure.UnchangedGroups, err)
	case "link":
		path, err := client.UnsubscribeLink(ctx, person, s.Purpose)
		return outcome("ok", path, err)
	case "site_link":
		link, err := client.SiteLink(ctx, refrain.SiteLinkRequest{Person: person, Minutes: s.Minutes, Region: s.Region})
		return outcome("ok", []any{link.Path, link.ExpiresAt.Unix()}, err)
	case "page_link":
		request := refrain.PageLinkRequest{Person: person, Minutes: s.Minutes, Region: s.Region}
		link, err := client.PageLink(ctx, request)
		return outcome("ok", []any{link.Path, link.ExpiresAt.Unix()}, err)
	case "link_identifiers":
		link, err := client.LinkIdentifiers(ctx, refrain.LinkIdentifiersRequest{Person: person, Region: s.Region})
		note(link.Warnings)
		return outcome("ok", link.Changed, err)
	case "erase":
		erasure, err := client.ErasePerson(ctx, refrain.ErasePersonRequest{
			Person: person, Linked: s.Linked, Preview: s.Preview, Scope: s.Scope,
		})
		return outcome("ok", []any{len(erasure.IdentifierTypes), erasure.Confirmation != ""}, err)
	case "signal":
		signal, err := client.ReportSignal(ctx, person)
		note(signal.Warnings)
		if signal.Spooled {
			return outcome("ok", "spooled", err)
		}
		return outcome("ok", nil, err)
	case "report":
		result, err := client.ReportProcessing(ctx, refrain.Processing{Person: person, Purpose: s.Purpose})
		return outcome("ok", len(result.Violations), err)
	case "watch":
		var err error
		watch, err = client.Watch(ctx, refrain.WatchRequest{FromRevision: s.From, Purposes: purposes})
		return outcome("ok", nil, err)
	case "next":
		for {
			if event, err := watch.Next(); err != nil || event.Kind == "opt_out" {
				return outcome("ok", event.Revision, err)
			}
		}
	}
	panic("unknown call " + s.Call)
}

func main() {
	var settings struct {
		Endpoints  []string
		Namespace  string
		DeadlineMs int64  `json:"deadline_ms"`
		TokenFile  string `json:"token_file"`
		CAFile     string `json:"ca_file"`
	}
	must(json.Unmarshal([]byte(os.Args[1]), &settings))
	config := refrain.Config{
		Endpoints: settings.Endpoints,
		Namespace: settings.Namespace,
		Deadline:  time.Duration(settings.DeadlineMs) * time.Millisecond,
		Service:   "conformance",
		TokenFile: settings.TokenFile,
	}
	if settings.CAFile != "" {
		pem, err := os.ReadFile(settings.CAFile)
		must(err)
		config.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		config.TLS.RootCAs.AppendCertsFromPEM(pem)
	}
	client, err := refrain.New(config)
	must(err)
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var s step
		must(input.Decode(&s))
		warnings = [][]string{}
		result := run(client, s)
		result["warnings"] = warnings
		must(json.NewEncoder(os.Stdout).Encode(result))
	}
}
