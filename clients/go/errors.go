package switchyard

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	v1 "switchyard.dev/switchyard/v1"
)

var (
	// ErrNotSucceeded means that the run has ended with another verdict than SUCCEEDED. Result.Summary says why.
	ErrNotSucceeded = errors.New("the run did not succeed")
	// ErrOutcomeUnknown means that a run may have started, and that its end was not seen. It may still be in progress.
	ErrOutcomeUnknown = errors.New("the outcome of the run is not known")

	errCutShort = status.Error(codes.Unavailable, "the stream ended before the summary")
)

// Refusal is an error status of Switchyard. Find it with errors.As.
type Refusal struct {
	// Reason is the name of an ErrorReason without its prefix, such as DESIGN_INVALID.
	Reason string
	// Metadata has values that depend on the reason, such as run_id.
	Metadata map[string]string
	// Problems has all problems of an invalid design.
	Problems []*v1.Problem

	status *status.Status
}

// GRPCStatus returns the status with all its details.
func (r *Refusal) GRPCStatus() *status.Status {
	return r.status
}

// Error returns the message, and a line for each problem or cause.
func (r *Refusal) Error() string {
	message := r.status.Message()
	lines := []string{r.Reason + ": " + message}
	for _, problem := range r.Problems {
		lines = append(lines, fmt.Sprintf("  %s%s: %s", placeOf(problem), problem.Code, problem.Message))
	}

	var causes []string
	for _, detail := range r.status.Details() {
		switch detail := detail.(type) {
		case *errdetails.PreconditionFailure:
			for _, violation := range detail.Violations {
				causes = append(causes, violation.Description)
			}
		case *errdetails.BadRequest:
			for _, violation := range detail.FieldViolations {
				causes = append(causes, violation.Field+": "+violation.Description)
			}
		}
	}
	for _, cause := range causes {
		if len(r.Problems) == 0 && !strings.Contains(message, cause) {
			lines = append(lines, "  "+cause)
		}
	}
	return printable(lines)
}

// placeOf returns a prefix such as "shop.yaml:12:7: ".
func placeOf(problem *v1.Problem) string {
	if len(problem.At) == 0 {
		return ""
	}

	place := fmt.Sprintf("%d:%d: ", problem.At[0].Line, problem.At[0].Column)
	if len(problem.Files) > 0 {
		return problem.Files[0] + ":" + place
	}
	return place
}

// asRefusal returns a status of Switchyard as a Refusal, and any other error unchanged.
func asRefusal(err error, problems []*v1.Problem) error {
	converted := status.Convert(err)
	for _, detail := range converted.Details() {
		if info, isInfo := detail.(*errdetails.ErrorInfo); isInfo && info.Domain == "switchyard" {
			return &Refusal{Reason: info.Reason, Metadata: info.Metadata, Problems: problems, status: converted}
		}
	}
	return err
}

// reasonOf returns the reason of a Refusal, or else "".
func reasonOf(err error) string {
	if refusal, isRefusal := errors.AsType[*Refusal](err); isRefusal {
		return refusal.Reason
	}
	return ""
}

// isLost reports whether an error comes from the network, a proxy or gRPC itself, so that the call may have had its effect.
func isLost(err error) bool {
	return reasonOf(err) == ""
}

// retryAfter returns when a call that has been failing for some time may be repeated, and whether it may.
func retryAfter(err error, failingFor time.Duration) (time.Duration, bool) {
	converted := status.Convert(err)
	wait := min(max(failingFor.Round(time.Second), time.Second), longestWait)
	for _, detail := range converted.Details() {
		if info, isInfo := detail.(*errdetails.RetryInfo); isInfo {
			return max(info.RetryDelay.AsDuration(), wait), true
		}
	}

	code := converted.Code()
	return wait, isLost(err) && (code == codes.Unavailable || code == codes.Internal || code == codes.Unknown)
}
