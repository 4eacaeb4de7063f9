// Package switchyard deploys designs and manifests to Kubernetes clusters through a Switchyard executor.
//
// [Client.Deploy] makes the call and follows its run to the end, also across lost connections. The package v1 has the messages, and the
// generated clients of all other methods.
package switchyard

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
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
func WithTokenFile(path string) Option {
	return func(s *settings) { s.tokenFile = path }
}

// WithRetryLimit sets for how long [Client.Deploy] tries again without any progress. The default is five minutes.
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

	target, transport, err := chosen.transport(address)
	if err != nil {
		return nil, err
	}

	reconnect := backoff.DefaultConfig
	reconnect.MaxDelay = longestWait
	dial := append(transport,
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnect, MinConnectTimeout: 10 * time.Second}),
		// A run can be silent for minutes, so only pings show that a connection is lost.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 30 * time.Second, Timeout: 10 * time.Second}),
	)
	if chosen.tokenFile != "" {
		dial = append(dial, grpc.WithPerRPCCredentials(tokenFile(chosen.tokenFile)))
	}

	connection, err := grpc.NewClient("dns:///"+target, append(dial, chosen.dial...)...)
	if err != nil {
		return nil, err
	}
	return &Client{
		Executor:    v1.NewExecutorServiceClient(connection),
		Deployments: v1.NewDeploymentServiceClient(connection),
		Rollouts:    v1.NewRolloutServiceClient(connection),
		connection:  connection,
		retryLimit:  chosen.retryLimit,
	}, nil
}

// Close ends the connection. Runs go on.
func (c *Client) Close() error {
	return c.connection.Close()
}

// transport returns the HOST:PORT to connect to, and how.
func (s settings) transport(address string) (string, []grpc.DialOption, error) {
	target, saysPlaintext := strings.CutPrefix(address, "http://")
	target, saysTLS := strings.CutPrefix(target, "https://")
	target = strings.TrimSuffix(target, "/")
	host, port, err := net.SplitHostPort(target)
	if err != nil || strings.ContainsAny(target, "/@") {
		return "", nil, fmt.Errorf("the executor's address must be HOST:PORT, such as localhost:7002")
	}

	ip, _ := netip.ParseAddr(host)
	isLoopback := host == "localhost" || ip.IsLoopback()
	switch {
	case saysPlaintext && s.tls != nil:
		return "", nil, fmt.Errorf("%s is plaintext; with WithTLS, use https://", address)
	case saysTLS || s.tls != nil || (!isLoopback && !saysPlaintext):
		return target, []grpc.DialOption{grpc.WithTransportCredentials(credentials.NewTLS(s.tls))}, nil
	case !isLoopback && s.tokenFile != "":
		return "", nil, fmt.Errorf("%s is plaintext and not loopback, so the token is not sent; use https://", address)
	}

	// A resolver may answer for localhost with another machine.
	if host == "localhost" {
		target = net.JoinHostPort("127.0.0.1", port)
	}
	return target, []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy()}, nil
}

type tokenFile string

var tokenPattern = regexp.MustCompile(`^[!-~]+$`)

func (path tokenFile) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	content, err := os.ReadFile(string(path))
	if err != nil {
		return nil, err
	}

	token := strings.TrimSpace(string(content))
	if !tokenPattern.MatchString(token) {
		return nil, fmt.Errorf("%s must hold only the token", path)
	}
	return map[string]string{"authorization": "Bearer " + token}, nil
}

// RequireTransportSecurity is false because Connect has already refused plaintext beyond loopback.
func (tokenFile) RequireTransportSecurity() bool { return false }
