// Package switchyard deploys designs, manifests and Helm charts to Kubernetes clusters through a Switchyard executor.
//
// [Client.Deploy] sends a request and follows its run to the end, also across lost connections. [Client.Watch] and [Client.Cancel] find a
// request by its ID, and [Client.WatchRollout] follows a rollout. The package v1 contains the messages and the generated gRPC clients.
package switchyard

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	v1 "switchyard.dev/switchyard/v1"
)

// The largest message that the services send by default. The 4 MiB of gRPC are too little for large designs.
const maxMessageBytes = 16 << 20

// Client is a connection to an executor. It may be used from several goroutines.
type Client struct {
	Executor    v1.ExecutorServiceClient
	Deployments v1.DeploymentServiceClient
	Rollouts    v1.RolloutServiceClient

	connection *grpc.ClientConn
	tokens     tokens
	retryLimit time.Duration
}

type settings struct {
	tls        *tls.Config
	tokenFile  string
	retryLimit time.Duration
	dial       []grpc.DialOption
}

// Option changes a setting of [Connect].
type Option func(*settings)

// WithTLS connects over TLS with this configuration, also on loopback.
func WithTLS(config *tls.Config) Option {
	return func(s *settings) { s.tls = config }
}

// WithTokenFile sends the bearer token in a file. The file is read for each call, so the token may be rotated.
// [ContextWithToken] takes precedence.
func WithTokenFile(path string) Option {
	return func(s *settings) { s.tokenFile = path }
}

// WithRetryLimit sets for how long a call is retried without any progress. The default is five minutes.
func WithRetryLimit(limit time.Duration) Option {
	return func(s *settings) { s.retryLimit = limit }
}

// WithDialOptions adds options of gRPC, such as a handler for OpenTelemetry.
func WithDialOptions(options ...grpc.DialOption) Option {
	return func(s *settings) { s.dial = append(s.dial, options...) }
}

// Connect returns a client of the executor at HOST:PORT, which is contacted by the first call. Requests hold secrets, so it uses TLS
// unless the host is loopback or the address begins with http://.
func Connect(address string, options ...Option) (*Client, error) {
	chosen := settings{retryLimit: 5 * time.Minute}
	for _, option := range options {
		option(&chosen)
	}

	route, err := chosen.route(address)
	if err != nil {
		return nil, err
	}
	tokens := tokens{file: chosen.tokenFile, isExposed: route.isExposed}
	if tokens.file != "" && tokens.isExposed {
		return nil, errExposedToken
	}

	reconnect := backoff.DefaultConfig
	reconnect.MaxDelay = longestWait
	dial := append(route.options,
		grpc.WithPerRPCCredentials(tokens),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: 10 * time.Second}),
		// A run can be silent for minutes, so only pings show that a connection is lost.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 30 * time.Second, Timeout: 10 * time.Second}),
	)

	connection, err := grpc.NewClient("dns:///"+route.target, append(dial, chosen.dial...)...)
	if err != nil {
		return nil, err
	}
	return &Client{
		Executor:    v1.NewExecutorServiceClient(connection),
		Deployments: v1.NewDeploymentServiceClient(connection),
		Rollouts:    v1.NewRolloutServiceClient(connection),
		connection:  connection,
		tokens:      tokens,
		retryLimit:  chosen.retryLimit,
	}, nil
}

// Close ends the connection. Runs go on.
func (c *Client) Close() error {
	return c.connection.Close()
}

// route says how to reach an executor.
type route struct {
	// HOST:PORT.
	target  string
	options []grpc.DialOption
	// Whether calls leave the machine in plaintext.
	isExposed bool
}

func (s settings) route(address string) (route, error) {
	target, saysPlaintext := strings.CutPrefix(address, "http://")
	target, saysTLS := strings.CutPrefix(target, "https://")
	target = strings.TrimSuffix(target, "/")
	host, port, err := net.SplitHostPort(target)
	if err != nil || strings.ContainsAny(target, "/@") {
		return route{}, fmt.Errorf("the executor's address must be HOST:PORT, such as localhost:7002")
	}

	ip, _ := netip.ParseAddr(host)
	isLoopback := host == "localhost" || ip.IsLoopback()
	switch {
	case saysPlaintext && s.tls != nil:
		return route{}, fmt.Errorf("%s is plaintext; with WithTLS, use https://", address)
	case saysTLS || s.tls != nil || (!isLoopback && !saysPlaintext):
		return route{target: target, options: []grpc.DialOption{grpc.WithTransportCredentials(credentials.NewTLS(s.tls))}}, nil
	}

	// A resolver may answer for localhost with another machine.
	if host == "localhost" {
		target = net.JoinHostPort("127.0.0.1", port)
	}
	options := []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy()}
	return route{target: target, options: options, isExposed: !isLoopback}, nil
}
