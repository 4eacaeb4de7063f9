// Deploys or undeploys a design, or does a dry run: client [--token-file FILE] deploy|undeploy|dry-run DESIGN CLUSTER[=KUBECONFIG]...
// PLANNER and EXECUTOR are the addresses of the two services. A second start with the same REQUEST_ID joins the first one's run.
package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/signal"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	sw "switchyard.test/client/gen/switchyard/v1"
)

var tokenFile = flag.String("token-file", "", "file with a bearer token")

func main() {
	flag.Parse()
	if err := run(context.Background(), flag.Arg(0), flag.Arg(1), flag.Args()[2:]); err != nil {
		fmt.Println(err)
		for _, detail := range status.Convert(err).Details() {
			fmt.Printf("  %v\n", detail)
		}
		os.Exit(1)
	}
}

func run(ctx context.Context, command, design string, clusters []string) error {
	document, err := os.ReadFile(design)
	request := &sw.PlanRequest{
		Design:          &sw.Design{Source: &sw.Design_Document{Document: string(document)}},
		Operation:       sw.Operation(sw.Operation_value["OPERATION_"+strings.ToUpper(command)]),
		DryRun:          command == "dry-run",
		ProblemsAsParts: true,
		// Encoded, so that fields of a newer planner, which these protos lack, reach the executor too.
		Encoded: true,
		// The run goes on if the connection is lost, and the client reconnects.
		Options: &sw.RunOptions{OnDisconnect: sw.OnDisconnect_ON_DISCONNECT_CONTINUE},
	}
	start := &sw.Start{RequestId: cmp.Or(os.Getenv("REQUEST_ID"), rand.Text())}
	parts := []*sw.ExecuteRequest{{Part: &sw.ExecuteRequest_Start{Start: start}}}
	for _, cluster := range clusters {
		name, path, own := strings.Cut(cluster, "=")
		request.Clusters = append(request.Clusters, name)
		if own && err == nil { // Without a kubeconfig, the name is a context of the executor's own.
			var text []byte
			text, err = os.ReadFile(path)
			source := &sw.ClusterAccess_Kubeconfig{Kubeconfig: string(text)}
			access := &sw.ExecuteRequest_Cluster{Cluster: &sw.ClusterAccess{Name: name, Source: source}}
			parts = append(parts, &sw.ExecuteRequest{Part: access})
		}
	}
	planner, broken := dial(cmp.Or(os.Getenv("PLANNER"), "localhost:7001"))
	executor, wrong := dial(cmp.Or(os.Getenv("EXECUTOR"), "localhost:7002"))
	c := caller{executor: sw.NewExecutorServiceClient(executor), parts: parts, names: map[string]string{}}
	if err = errors.Join(err, broken, wrong); err == nil {
		err = c.plan(ctx, sw.NewPlannerServiceClient(planner), request)
	}
	if err == nil {
		err = c.follow(ctx)
	}
	return err
}

var options = []grpc.DialOption{
	grpc.WithTransportCredentials(insecure.NewCredentials()),
	// The largest message that the services send. The default of 4 MiB is too small for large designs.
	grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(16 << 20)),
	// A run can be silent for minutes, so a lost connection is only noticed with keepalive.
	grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 30 * time.Second, Timeout: 10 * time.Second}),
}

func dial(address string) (*grpc.ClientConn, error) {
	if *tokenFile == "" {
		return grpc.NewClient(address, options...)
	}
	if at, _ := netip.ParseAddrPort(strings.Replace(address, "localhost:", "127.0.0.1:", 1)); !at.Addr().IsLoopback() {
		return nil, fmt.Errorf("this client has no TLS, so it sends a token only to loopback, not to %s", address)
	}
	return grpc.NewClient(address, append(options, grpc.WithNoProxy(), grpc.WithPerRPCCredentials(bearer(*tokenFile)))...)
}

// Sends the token of a file. The file is read for each call, because tokens are rotated.
type bearer string

func (path bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	token, err := os.ReadFile(string(path))
	if err == nil && len(strings.Fields(string(token))) != 1 {
		err = fmt.Errorf("%s must hold only the token", path)
	}
	return map[string]string{"authorization": "Bearer " + strings.TrimSpace(string(token))}, err
}

func (bearer) RequireTransportSecurity() bool { return false }

// The parts to send for a run, and its state.
type caller struct {
	executor sw.ExecutorServiceClient
	parts    []*sw.ExecuteRequest
	names    map[string]string
	runID    string
	last     uint64
	verdict  sw.Verdict
}

// Plans the design. Prints each problem of a refused design with its line and column.
func (c *caller) plan(ctx context.Context, planner sw.PlannerServiceClient, request *sw.PlanRequest) error {
	ctx, done := context.WithTimeout(ctx, time.Minute)
	defer done()
	answers, err := planner.Plan(ctx, request)
	for answer := (*sw.PlanResponse)(nil); err == nil; answer, err = answers.Recv() {
		if part := answer.GetEncoded(); part != nil {
			c.parts = append(c.parts, &sw.ExecuteRequest{Part: &sw.ExecuteRequest_Encoded{Encoded: part}})
		}
		if problem := answer.GetProblem(); problem != nil {
			at := append(problem.At, &sw.Position{})[0]
			fmt.Printf("%d:%d: %s: %s\n", at.Line, at.Column, problem.Code, problem.Message)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// Reads the run to its end, and reconnects if the connection is lost. Ctrl-C cancels the run.
func (c *caller) follow(ctx context.Context) error {
	reading, stop := signal.NotifyContext(ctx, os.Interrupt)
	for tries := 0; ; tries++ {
		err := c.read(reading)
		switch wait, again := retryAfter(err); {
		case c.verdict == sw.Verdict_VERDICT_SUCCEEDED:
			return nil
		case c.verdict != sw.Verdict_VERDICT_UNSPECIFIED:
			return errors.New("the run did not succeed")
		case reading.Err() != nil && c.runID != "":
			stop()
			reading = ctx
			c.executor.CancelRun(ctx, &sw.CancelRunRequest{RunId: c.runID, Reason: "Ctrl-C"})
		case !again || tries == 60:
			return err
		default:
			fmt.Printf("after event %d: %v; retrying in %v\n", c.last, err, wait)
			time.Sleep(wait)
		}
	}
}

// Starts the run, or resumes reading it after the last event.
func (c *caller) read(ctx context.Context) error {
	if c.runID != "" {
		answers, err := c.executor.WatchRun(ctx, &sw.WatchRunRequest{RunId: c.runID, AfterSequence: c.last})
		for answer := (*sw.WatchRunResponse)(nil); err == nil; answer, err = answers.Recv() {
			c.take(answer.GetEvent())
		}
		return err
	}
	events, err := c.executor.Execute(ctx)
	for sent := 0; err == nil && sent < len(c.parts); sent++ {
		err = events.Send(c.parts[sent])
	}
	if err == nil || errors.Is(err, io.EOF) { // If sending ended early, Recv returns the reason.
		err = events.CloseSend()
	}
	for event := (*sw.ExecuteResponse)(nil); err == nil; event, err = events.Recv() {
		c.take(event)
	}
	return err
}

// Prints one event.
func (c *caller) take(event *sw.ExecuteResponse) {
	c.last = max(c.last, event.GetSequence())
	switch event := event.GetEvent().(type) {
	case *sw.ExecuteResponse_RunStarted:
		c.runID = event.RunStarted.RunId
		fmt.Println("run", c.runID)
	case *sw.ExecuteResponse_StepStarted:
		c.names[event.StepStarted.StepId] = event.StepStarted.Component
	case *sw.ExecuteResponse_StepProgress:
		fmt.Println(c.names[event.StepProgress.StepId], "waits for", event.StepProgress.WaitingFor)
	case *sw.ExecuteResponse_TargetResult:
		result := event.TargetResult
		fmt.Println(c.names[result.StepId], "on", result.GetCluster()+result.GetAdapterAddress(),
			result.Outcome, result.Change, result.Error.GetMessage())
		for _, diff := range result.Diff {
			fmt.Printf("  %s: %s -> %s\n", diff.Path, diff.Before, diff.After)
		}
	case *sw.ExecuteResponse_Summary:
		for _, row := range event.Summary.Rows {
			fmt.Println(row.Component, row.Outcome, row.Because)
		}
		if event.Summary.Complete { // A large summary comes in several messages; the last one has the verdict.
			c.verdict = event.Summary.Verdict
			fmt.Println(c.verdict)
		}
	}
}

// Returns after what time the call may be retried, and whether it may be.
func retryAfter(err error) (time.Duration, bool) {
	ours := false
	for _, detail := range status.Convert(err).Details() {
		switch detail := detail.(type) {
		case *errdetails.RetryInfo:
			return detail.RetryDelay.AsDuration(), true
		case *errdetails.ErrorInfo:
			ours = ours || detail.Domain == "switchyard"
		}
	}
	// Errors without details from planner or executor are network errors, and so is a stream that ends before its summary.
	code := status.Code(err)
	return time.Second, !ours && (code == codes.Unavailable || code == codes.Internal || code == codes.Unknown)
}
