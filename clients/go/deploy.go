package switchyard

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "switchyard.dev/switchyard/v1"
)

const (
	// The longest wait before a lost connection is tried again.
	longestWait = 4 * time.Second
	// A stream that was open for this long has worked, even if the run was silent.
	steady = 2 * time.Minute
	// The time that a cancelled run gets to send its summary.
	cancelLimit = time.Minute
)

// Result is what a run has reported.
type Result struct {
	// RequestID finds the same run again, if it is put into the same request.
	RequestID string
	// Started is the first event, with the run's id and the warnings. It is nil if no run is known to have started.
	Started *v1.RunStarted
	// Steps has the last result of each step, by the id of its component.
	Steps map[string]*v1.StepResult
	// Summary has all rows. It is nil until the run has ended.
	Summary *v1.RunSummary
	// Rollout is set in place of the others if the fleet has stages. Client.Rollouts follows it.
	Rollout *v1.RolloutStarted
}

// ReadRequest returns a request to deploy the design in a file to clusters, which are contexts of the executor. For a file of
// manifests, also set Plan.Name.
func ReadRequest(path string, clusters ...string) (*v1.DeployRequest, error) {
	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	files := &v1.Files{Files: []*v1.File{{Name: path, Content: content}}}
	design := &v1.Design{Source: &v1.Design_Files{Files: files}}
	return &v1.DeployRequest{Plan: &v1.PlanRequest{Design: design, Clusters: clusters, Options: &v1.RunOptions{}}}, nil
}

// Deploy sends a request, and passes each event of its run to onEvent, once and in order. onEvent may be nil. The request can also be
// a dry run or an undeploy. It gets a random request id unless it has one.
//
// Deploy connects again if the connection or the executor is lost, and waits if the executor asks for that, as it does during another run
// of the same design. If the executor has forgotten the run, the request is carried out again, which leaves finished work unchanged.
//
// When ctx is done, Deploy cancels the run, and waits up to a minute for its summary. Everybody who can read the run sees
// context.Cause(ctx) as the reason.
//
// The error is nil only if the run has succeeded or a rollout has started. It matches [ErrNotSucceeded] or [ErrOutcomeUnknown] if
// clusters may have changed; with any other error, nothing was started. The result is never nil.
func (c *Client) Deploy(ctx context.Context, request *v1.DeployRequest, onEvent func(Event)) (*Result, error) {
	request = cmp.Or(proto.CloneOf(request), &v1.DeployRequest{})
	request.RequestId = cmp.Or(request.RequestId, rand.Text())
	if request.Plan != nil {
		request.Plan.ProblemsAsParts = true
	}
	if onEvent == nil {
		onEvent = func(Event) {}
	}

	f := follower{client: c, request: request, onEvent: onEvent}
	f.reset()
	err := f.follow(ctx)

	switch summary := f.result.Summary; {
	case summary.GetVerdict() == v1.Verdict_VERDICT_SUCCEEDED || f.result.Rollout != nil:
		err = nil
	case summary != nil:
		err = errors.Join(fmt.Errorf("%w: run %s is %s", ErrNotSucceeded, summary.RunId, word(summary.Verdict)), ctx.Err())
	case f.mayHaveStarted:
		err = fmt.Errorf("%w: %w; repeat the request with the request id %s", ErrOutcomeUnknown, err, request.RequestId)
	}
	return &f.result, err
}

// follower reads one run to its end, over as many calls as that takes.
type follower struct {
	client  *Client
	request *v1.DeployRequest
	onEvent func(Event)

	result Result
	// Sequence number of the last event.
	sequence uint64
	// Names of the components, by the ids of their steps.
	names map[string]string
	// The rows of a summary that is not complete yet.
	rows []*v1.SummaryRow
	// Whether a call has reached the executor, and was not refused.
	mayHaveStarted bool
	// When the current series of failed calls began; zero if there is none.
	failingSince time.Time
}

// reset forgets the run, so that the next call sends the request.
func (f *follower) reset() {
	f.result = Result{RequestID: f.request.RequestId, Steps: map[string]*v1.StepResult{}}
	f.sequence = 0
	f.names = map[string]string{}
	f.rows = nil
}

func (f *follower) follow(ctx context.Context) error {
	// The calls outlive ctx: dropping a stream would leave its run going, with nobody to cancel it or to report its end.
	calls, stopCalls := context.WithCancel(context.WithoutCancel(ctx))
	defer stopCalls()
	defer context.AfterFunc(ctx, func() {
		if sleep(calls, cancelLimit) {
			stopCalls()
		}
	})()

	for {
		if ctx.Err() != nil && f.result.Started == nil {
			return ctx.Err()
		}

		opened := time.Now()
		err := f.call(ctx, calls)
		if err == nil {
			return nil
		}
		if f.failingSince.IsZero() || time.Since(opened) > steady {
			f.failingSince = time.Now()
		}

		wait, mayRetry := retryAfter(err, time.Since(f.failingSince))
		if reasonOf(err) == "RUN_UNKNOWN" && f.result.Started != nil && ctx.Err() == nil {
			f.reset()
			wait, mayRetry = time.Second, true
		}
		if !mayRetry || time.Since(f.failingSince)+wait > f.client.retryLimit {
			return err
		}

		f.onEvent(Event{Retry: &Retry{Cause: err, Wait: wait}})
		if f.result.Started == nil {
			sleep(ctx, wait)
		} else if !sleep(calls, wait) {
			return err
		}
	}
}

// call sends the request or, if the run is known, watches it. It returns nil once the run has ended or a rollout has started.
func (f *follower) call(ctx, calls context.Context) error {
	call, stop := context.WithCancel(calls)
	defer stop()
	next, err := f.open(call)
	if err != nil {
		return err
	}

	var problems []*v1.Problem
	passesCancel := false
	for f.result.Summary == nil && f.result.Rollout == nil {
		if !passesCancel && f.result.Started != nil {
			passesCancel = true
			go f.client.cancelWhenDone(ctx, call, f.result.Started.RunId)
		}

		response, err := next()
		if errors.Is(err, io.EOF) {
			err = errCutShort
		}
		if err != nil {
			err = asRefusal(err, problems)
			f.mayHaveStarted = f.mayHaveStarted || isLost(err) || call.Err() != nil
			return err
		}

		switch part := response.Part.(type) {
		case *v1.DeployResponse_Event:
			f.take(part.Event)
		case *v1.DeployResponse_Rollout:
			f.result.Rollout = part.Rollout
			f.onEvent(Event{Rollout: part.Rollout})
		case *v1.DeployResponse_Problem:
			problems = append(problems, part.Problem)
		}
	}
	return nil
}

// open starts a call, and returns a function that reads its next response.
func (f *follower) open(call context.Context) (func() (*v1.DeployResponse, error), error) {
	if f.result.Started == nil {
		responses, err := f.client.Executor.Deploy(call, f.request)
		if err != nil {
			return nil, err
		}
		return responses.Recv, nil
	}

	responses, err := f.client.Executor.WatchRun(call, &v1.WatchRunRequest{RunId: f.result.Started.RunId, AfterSequence: f.sequence})
	return func() (*v1.DeployResponse, error) {
		response, err := responses.Recv()
		return &v1.DeployResponse{Part: &v1.DeployResponse_Event{Event: response.GetEvent()}}, err
	}, err
}

func (f *follower) take(response *v1.ExecuteResponse) {
	f.sequence = response.GetSequence()
	f.mayHaveStarted = true
	f.failingSince = time.Time{}

	var stepID string
	switch event := response.GetEvent().(type) {
	case *v1.ExecuteResponse_RunStarted:
		f.result.Started = event.RunStarted
	case *v1.ExecuteResponse_StepStarted:
		stepID = event.StepStarted.StepId
		f.names[stepID] = event.StepStarted.Component
	case *v1.ExecuteResponse_StepProgress:
		stepID = event.StepProgress.StepId
	case *v1.ExecuteResponse_TargetResult:
		stepID = event.TargetResult.StepId
	case *v1.ExecuteResponse_StepResult:
		stepID = event.StepResult.StepId
		f.names[stepID] = event.StepResult.Component.GetName()
		f.result.Steps[stepID] = event.StepResult
	case *v1.ExecuteResponse_Summary:
		// A large summary comes in several messages.
		f.rows = append(f.rows, event.Summary.Rows...)
		if event.Summary.Complete {
			f.result.Summary = proto.CloneOf(event.Summary)
			f.result.Summary.Rows = f.rows
		}
	}
	f.onEvent(Event{Run: response, Component: cmp.Or(f.names[stepID], stepID)})
}

// cancelWhenDone cancels a run once ctx is done. It gives up when the call that reads the run ends.
func (c *Client) cancelWhenDone(ctx, call context.Context, runID string) {
	select {
	case <-call.Done():
		return
	case <-ctx.Done():
	}

	request := &v1.CancelRunRequest{RunId: runID, Reason: context.Cause(ctx).Error()}
	for {
		if _, err := c.Executor.CancelRun(call, request); err == nil || !sleep(call, time.Second) {
			return
		}
	}
}

// sleep reports whether the time has passed before ctx was done.
func sleep(ctx context.Context, wait time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(wait):
		return true
	}
}
