package switchyard

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	v1 "switchyard.dev/switchyard/v1"
)

// An answer is the events of one call, and how it ends.
type answer struct {
	events []*v1.ExecuteResponse
	err    error
}

// scripted gives its answers in turn, and then repeats the last. It notes each call.
type scripted struct {
	v1.UnimplementedExecutorServiceServer
	answers []answer
	calls   []string
}

func (s *scripted) answer(call string, send func(*v1.ExecuteResponse) error) error {
	next := s.answers[min(len(s.calls), len(s.answers)-1)]
	s.calls = append(s.calls, call)
	for _, event := range next.events {
		if err := send(event); err != nil {
			return err
		}
	}
	return next.err
}

func (s *scripted) Deploy(request *v1.DeployRequest, stream grpc.ServerStreamingServer[v1.DeployResponse]) error {
	return s.answer("Deploy "+request.RequestId, func(event *v1.ExecuteResponse) error {
		return stream.Send(&v1.DeployResponse{Part: &v1.DeployResponse_Event{Event: event}})
	})
}

func (s *scripted) WatchRun(request *v1.WatchRunRequest, stream grpc.ServerStreamingServer[v1.WatchRunResponse]) error {
	return s.answer("WatchRun "+request.RunId, func(event *v1.ExecuteResponse) error {
		return stream.Send(&v1.WatchRunResponse{Event: event})
	})
}

func started(id string) *v1.ExecuteResponse {
	return &v1.ExecuteResponse{Sequence: 1, Event: &v1.ExecuteResponse_RunStarted{RunStarted: &v1.RunStarted{RunId: id}}}
}

func ended(verdict v1.Verdict) *v1.ExecuteResponse {
	return &v1.ExecuteResponse{Sequence: 2, Event: &v1.ExecuteResponse_Summary{Summary: &v1.RunSummary{Complete: true, Verdict: verdict}}}
}

func refused(code codes.Code, reason string) error {
	refusal, _ := status.New(code, "refused").WithDetails(&errdetails.ErrorInfo{Domain: "switchyard", Reason: reason})
	return refusal.Err()
}

func TestErrorSaysWhetherClustersMayHaveChanged(t *testing.T) {
	type events = []*v1.ExecuteResponse
	lost := status.Error(codes.Unavailable, "lost")
	succeeded := ended(v1.Verdict_VERDICT_SUCCEEDED)
	forgotten := answer{err: refused(codes.NotFound, "RUN_UNKNOWN")}
	changed := answer{err: refused(codes.FailedPrecondition, "STATE_CHANGED")}

	for name, test := range map[string]struct {
		answers []answer
		calls   string
		outcome string
	}{
		"a stream that ends early": {[]answer{{events: events{started("a")}}, {events: events{succeeded}}}, "Deploy id,WatchRun a", "succeeded"},
		"a failure":                {[]answer{{events: events{started("a"), ended(v1.Verdict_VERDICT_PARTIAL)}}}, "Deploy id", "not succeeded"},
		"a refusal":                {[]answer{changed}, "Deploy id", "not started"},
		"a refusal after a loss":   {[]answer{{err: lost}, changed}, "Deploy id,Deploy id", "unknown"},
		"an outage without end":    {[]answer{{events{started("a")}, lost}, {err: lost}}, "Deploy id,WatchRun a,WatchRun a,WatchRun a", "unknown"},
		"a forgotten run": {
			[]answer{{events{started("a")}, lost}, forgotten, {events: events{started("b"), succeeded}}},
			"Deploy id,WatchRun a,Deploy id", "succeeded",
		},
		"a forgotten run that cannot be repeated": {
			[]answer{{events{started("a")}, lost}, forgotten, changed}, "Deploy id,WatchRun a,Deploy id", "unknown",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				executor := &scripted{answers: test.answers}
				_, err := clientOf(t, executor).Deploy(t.Context(), &v1.DeployRequest{RequestId: "id"}, nil)

				outcome := "not started"
				switch {
				case err == nil:
					outcome = "succeeded"
				case errors.Is(err, ErrNotSucceeded):
					outcome = "not succeeded"
				case errors.Is(err, ErrOutcomeUnknown):
					outcome = "unknown"
				}
				if calls := strings.Join(executor.calls, ","); calls != test.calls || outcome != test.outcome {
					t.Errorf("calls %s, outcome %s: %v", calls, outcome, err)
				}
			})
		})
	}
}

func clientOf(t *testing.T, executor *scripted) *Client {
	listener := bufconn.Listen(1 << 16)
	server := grpc.NewServer()
	v1.RegisterExecutorServiceServer(server, executor)
	go server.Serve(listener)
	t.Cleanup(server.Stop)

	dial := grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) })
	client, err := Connect("localhost:1", WithDialOptions(dial), WithRetryLimit(5*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

func TestTokenNeverLeavesTheMachineInPlaintext(t *testing.T) {
	for address, isRefused := range map[string]bool{
		"localhost:7002":                false,
		"http://[::1]:7002":             false,
		"executor.invalid:7002":         false,
		"http://executor.invalid:7002":  true,
		"http://localhost.invalid:7002": true,
		"me:password@localhost:7002":    true,
	} {
		if _, _, err := (settings{tokenFile: "token"}).transport(address); (err != nil) != isRefused {
			t.Errorf("%s: %v", address, err)
		}
	}
}

func TestControlCharactersDoNotReachTheTerminal(t *testing.T) {
	progress := &v1.ExecuteResponse_StepProgress{StepProgress: &v1.StepProgress{WaitingFor: "a\nb"}}
	if text := (Event{Run: &v1.ExecuteResponse{Event: progress}, Component: "\x1b[2J"}).String(); text != " [2J waits for a b" {
		t.Errorf("%q", text)
	}
}
