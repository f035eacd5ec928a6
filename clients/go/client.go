// Package refrain is a client for Refrain, a self-hosted opt-out authority.
//
// The client fails closed: [Client.Check] returns a nil error only for an ALLOW decision.
package refrain

import (
	"crypto/tls"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

// Config holds the settings of a client. Only Endpoints is required.
type Config struct {
	// Endpoints are the nodes' addresses, such as "https://node-1:7400". Without a scheme, HTTP is
	// used.
	Endpoints []string
	// Service is the name of the calling service.
	Service       string
	Namespace     string
	SchemaVersion uint32
	// Deadline limits each call, including its retries. The default is five seconds.
	Deadline time.Duration
	Token    string
	// TokenFile contains the access token. It is read for every attempt, so it can be rotated.
	TokenFile string
	// TLS sets the trusted CAs and the client certificate.
	TLS *tls.Config
}

// Client calls one namespace of a cluster. It is safe for concurrent use.
type Client struct {
	config Config
	// urls holds the namespace's URL on each node.
	urls          []string
	transport     *http.Transport
	preferred     atomic.Int32
	newestWriteMs atomic.Int64
	warnings      warningLog
}

// caller holds the fields that identify the service in a request.
type caller struct {
	Service       string `json:"service,omitempty"`
	SchemaVersion uint32 `json:"schema_version,omitempty"`
}

// New returns a client, which connects on its first call.
func New(config Config) (*Client, error) {
	if config.Deadline == 0 {
		config.Deadline = 5 * time.Second
	}
	if config.Namespace == "" {
		config.Namespace = "default"
	}
	switch {
	case len(config.Endpoints) == 0:
		return nil, invalidSetting("at least one endpoint is required")
	case config.Deadline < time.Millisecond || config.Deadline > time.Hour:
		return nil, invalidSetting("Deadline must be between one millisecond and one hour")
	case config.Token != "" && config.TokenFile != "":
		return nil, invalidSetting("Token and TokenFile are mutually exclusive")
	}
	c := &Client{config: config, transport: &http.Transport{
		DialContext: (&net.Dialer{Timeout: config.Deadline}).DialContext,
		// With HTTP/2, a timeout would not close the connection, so a dead one would be reused.
		TLSNextProto:        map[string]func(string, *tls.Conn) http.RoundTripper{},
		TLSClientConfig:     config.TLS.Clone(),
		TLSHandshakeTimeout: config.Deadline,
		MaxIdleConnsPerHost: 256,
		// Idle connections are closed before a node closes them, which it does after 75 seconds.
		IdleConnTimeout: 50 * time.Second,
	}}
	c.warnings.logged = map[[2]string]bool{}
	if config.TLS != nil {
		c.transport.TLSClientConfig.NextProtos = nil
	}
	for _, endpoint := range config.Endpoints {
		if endpoint = strings.TrimSpace(endpoint); !strings.Contains(endpoint, "://") {
			endpoint = "http://" + endpoint
		}
		u, err := url.Parse(endpoint)
		if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") ||
			strings.TrimSuffix(endpoint, "/") != u.Scheme+"://"+u.Host {
			return nil, invalidSetting("an endpoint must be https://host:port, http://host:port or host:port")
		}
		if config.TLS != nil && u.Scheme != "https" {
			return nil, invalidSetting("with TLS, every endpoint must begin with https://")
		}
		c.urls = append(c.urls, u.Scheme+"://"+u.Host+"/v1/"+url.PathEscape(config.Namespace)+"/")
	}
	if _, err := c.token(); err != nil {
		return nil, err
	}
	return c, nil
}

// Close closes the client's idle connections. It does not close watches.
func (c *Client) Close() {
	c.transport.CloseIdleConnections()
}

func (c *Client) caller() caller {
	return caller{c.config.Service, c.config.SchemaVersion}
}
