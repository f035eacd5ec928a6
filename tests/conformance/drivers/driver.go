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
	Call, Person, Purpose string
	Linked, Preview       bool
	Scope                 string
	People                []string
	From                  uint64
	Minutes               uint32
	MinRevision           uint64 `json:"min_revision"`
}

var watch *refrain.Watch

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
			"message": err.Error(),
		}
	}
	must(err)
	return reply{"result": result, "value": value}
}

func run(client *refrain.Client, s step) reply {
	ctx, person, purposes := context.Background(), refrain.Person{refrain.Email(s.Person)}, []string{s.Purpose}
	check := func(address string) refrain.CheckRequest {
		return refrain.CheckRequest{Person: refrain.Person{refrain.Email(address)}, Purpose: s.Purpose, MinRevision: s.MinRevision}
	}
	switch s.Call {
	case "check":
		_, err := client.Check(ctx, check(s.Person))
		return outcome("allow", nil, err)
	case "batch":
		checks, results := []refrain.CheckRequest{}, []any{}
		for _, address := range s.People {
			checks = append(checks, check(address))
		}
		for _, result := range client.CheckMany(ctx, checks) {
			results = append(results, outcome("allow", nil, result.Err)["result"])
		}
		return reply{"results": results}
	case "opt_out":
		for _, address := range s.People {
			person = append(person, refrain.Email(address))
		}
		change, err := client.OptOut(ctx, refrain.OptOutRequest{Person: person, Purposes: purposes})
		return outcome("ok", change.Revision, err)
	case "opt_in":
		evidence := refrain.Evidence{Statement: "form"}
		change, err := client.OptIn(ctx, refrain.OptInRequest{Person: person, Purposes: purposes, Evidence: evidence})
		return outcome("ok", change.Revision, err)
	case "preferences":
		found, err := client.Preferences(ctx, refrain.PreferencesRequest{Person: person})
		names := []string{}
		for _, preference := range found.Preferences {
			names = append(names, preference.Purpose)
		}
		return outcome("ok", names, err)
	case "link":
		path, err := client.UnsubscribeLink(ctx, person, s.Purpose)
		return outcome("ok", path, err)
	case "site_link":
		link, err := client.SiteLink(ctx, refrain.SiteLinkRequest{Person: person, Minutes: s.Minutes})
		return outcome("ok", []any{link.Path, link.ExpiresAt.Unix()}, err)
	case "page_link":
		request := refrain.PageLinkRequest{Person: person, Minutes: s.Minutes}
		link, err := client.PageLink(ctx, request)
		return outcome("ok", []any{link.Path, link.ExpiresAt.Unix()}, err)
	case "link_identifiers":
		var request refrain.LinkIdentifiersRequest
		for _, address := range s.People {
			request.Person = append(request.Person, refrain.Email(address))
		}
		link, err := client.LinkIdentifiers(ctx, request)
		return outcome("ok", link.Changed, err)
	case "erase":
		erasure, err := client.ErasePerson(ctx, refrain.ErasePersonRequest{
			Person: person, Linked: s.Linked, Preview: s.Preview, Scope: s.Scope,
		})
		return outcome("ok", []any{len(erasure.IdentifierTypes), erasure.Confirmation != ""}, err)
	case "signal":
		signal, err := client.ReportSignal(ctx, person)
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
		DeadlineMs int64  `json:"deadline_ms"`
		TokenFile  string `json:"token_file"`
		CAFile     string `json:"ca_file"`
	}
	must(json.Unmarshal([]byte(os.Args[1]), &settings))
	config := refrain.Config{
		Endpoints: settings.Endpoints,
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
		must(json.NewEncoder(os.Stdout).Encode(run(client, s)))
	}
}
