package switchyard

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "switchyard.dev/switchyard/v1"
)

// The time that Deploy gives a cancelled request to end.
const cancelLimit = time.Minute

// Result describes the run or the rollout of a request.
type Result struct {
	// RequestID finds the request again, in Watch, Cancel or a repeated Deploy.
	RequestID string
	// RequestTime is when the request was first made. Pass it to [WithRequestTime] if you repeat the request. Only Deploy sets it.
	RequestTime time.Time

	// Started is the first event of the run, with its ID and warnings. It is nil if no run is known to have started.
	Started *v1.RunStarted
	// Steps contains the last result of each step, by the ID of its component.
	Steps map[string]*v1.StepResult
	// Summary contains all rows. It is nil until the run has ended.
	Summary *v1.RunSummary
	// LostRuns lists earlier runs of this request that the executor forgot. Their changes may remain, whatever Summary says.
	LostRuns []string

	// Rollout is set in place of a run if the fleet has stages.
	Rollout *v1.RolloutStarted
	// RolloutInfo is the last known state of a watched rollout.
	RolloutInfo *v1.RolloutInfo
	// Stages and Clusters contain the last known states in a watched rollout, by name.
	Stages   map[string]*v1.RolloutStage
	Clusters map[string]*v1.RolloutCluster
}

// ReadRequest returns a request to deploy a design, a file of manifests or a Helm chart to clusters, which are contexts of the executor.
// For manifests and charts, also set Plan.Name.
//
// A chart is a folder with Chart.yaml, or an archive whose name ends in .tgz or .tar.gz. A folder is packed with the files that
// `helm package` includes. Set the chart's values in Plan.Design.GetChart().
func ReadRequest(path string, clusters ...string) (*v1.DeployRequest, error) {
	design, err := readDesign(path)
	if err != nil {
		return nil, err
	}
	return &v1.DeployRequest{Plan: &v1.PlanRequest{Design: design, Clusters: clusters, Options: &v1.RunOptions{}}}, nil
}

func readDesign(path string) (*v1.Design, error) {
	if isChart(path) {
		archive, err := readChart(path)
		if err != nil {
			return nil, err
		}
		return &v1.Design{Source: &v1.Design_Chart{Chart: &v1.ChartInput{Archive: archive}}}, nil
	}

	content, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	files := &v1.Files{Files: []*v1.File{{Name: path, Content: content}}}
	return &v1.Design{Source: &v1.Design_Files{Files: files}}, nil
}

// Deploy sends a request, and passes each event of its run to onEvent, once and in order. onEvent may be nil. The request can deploy,
// undeploy, test, roll back, repair or follow up an earlier run. It gets a random request ID unless it has one.
//
// Deploy reconnects if the connection or the executor is lost, and waits if the executor asks for that, as it does during another run of
// the same deployment. If the executor has forgotten the run, Deploy sends the request again. Each attempt carries the request's age, so a
// retry never overwrites a newer request.
//
// When ctx is done, Deploy cancels the request, and waits up to a minute for the outcome. Everybody who can read the run sees
// context.Cause(ctx) as the reason. Deploy only stops watching if the call has [WithoutCancel], or if a deadline passes and the caller
// chose the request ID, since another caller may have started that run.
//
// The error is nil only if the run has succeeded or a rollout has started. It matches [ErrNotSucceeded], [ErrOutcomeUnknown] or
// [ErrWaiting] if clusters may have changed. With any other error, this call started nothing. The result is never nil.
func (c *Client) Deploy(ctx context.Context, request *v1.DeployRequest, onEvent func(Event), options ...CallOption) (*Result, error) {
	request = cmp.Or(proto.CloneOf(request), &v1.DeployRequest{})
	mayJoin := request.RequestId != ""
	request.RequestId = cmp.Or(request.RequestId, rand.Text())
	if request.Plan != nil {
		request.Plan.ProblemsAsParts = true
	}

	f := newFollower(c.newCall(onEvent, options), request.RequestId)
	defer f.disconnect()
	age := request.Age.AsDuration()
	if !f.requestTime.IsZero() {
		age = time.Since(f.requestTime)
	}
	// Derived from time.Now, so that ages come from the monotonic clock even if the caller's time was read from a database.
	f.result.RequestTime = time.Now().Add(-max(age, 0))

	err := f.retry(ctx, func(ctx context.Context) error { return f.sendOrWatch(ctx, request) })
	onlyStops := f.withoutCancel || (mayJoin && errors.Is(ctx.Err(), context.DeadlineExceeded))
	switch {
	case err != nil && ctx.Err() != nil && f.wasSent && !onlyStops:
		limited, stop := context.WithTimeout(context.WithoutCancel(ctx), cancelLimit)
		defer stop()
		err = f.outcome(f.cancel(limited, context.Cause(ctx).Error()))
		if err != nil && !errors.Is(err, ctx.Err()) {
			err = fmt.Errorf("%w (%w)", err, ctx.Err())
		}
		return &f.result, err
	case reasonOf(err) == "RUN_CANCELLED":
		err = f.cancelledBeforeStart(ctx)
	}
	return &f.result, f.outcome(err)
}

// Watch follows the run or the rollout of an earlier request to its end. It passes on all events of a run, and follows a
// rollout as [Client.WatchRollout] does. If the request has not started, Watch waits for it up to the retry limit.
//
// Watch never cancels or repeats the request. It returns the same errors as [Client.Deploy], and the result is never nil.
func (c *Client) Watch(ctx context.Context, requestID string, onEvent func(Event), options ...CallOption) (*Result, error) {
	f := newFollower(c.newCall(onEvent, options), requestID)
	f.mayHaveStarted = true

	var info *v1.RequestInfo
	err := f.retry(ctx, func(ctx context.Context) error {
		response, err := c.Executor.GetRequest(ctx, &v1.GetRequestRequest{RequestId: requestID})
		info = response.GetRequest()
		if info.GetState() == v1.RequestState_REQUEST_STATE_NOT_STARTED {
			return retryableError{errors.New("the executor knows no run or rollout of the request")}
		}
		return decode(err, nil)
	})
	if err == nil {
		err = f.watchRequest(ctx, info)
	}
	return &f.result, f.outcome(err)
}

// Cancel cancels a request, however far it has got, and waits for the outcome. It stops the request's run or aborts its rollout. A request
// that has not started never will. Everybody who can read the run sees the reason.
//
// If the error is nil, Result.Summary or Result.RolloutInfo holds the outcome, which is a success if the cancel came too late. If both are
// nil, the request never started. Any error matches [ErrOutcomeUnknown], or [ErrWaiting] if the rollback of a rollout has paused.
func (c *Client) Cancel(ctx context.Context, requestID, reason string, onEvent func(Event), options ...CallOption) (*Result, error) {
	f := newFollower(c.newCall(onEvent, options), requestID)
	f.mayHaveStarted = true

	if err := f.outcome(f.cancel(ctx, reason)); errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrWaiting) {
		return &f.result, err
	}
	return &f.result, nil
}
