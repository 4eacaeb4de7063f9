package switchyard

import (
	"cmp"
	"fmt"
	"strings"
	"time"
	"unicode"

	v1 "switchyard.dev/switchyard/v1"
)

// Event is one piece of progress. Exactly one of Run, Rollout and Retry is set.
type Event struct {
	// Run is an event of the run.
	Run *v1.ExecuteResponse
	// Component names the component whose step has started, waits or has a result.
	Component string
	// Rollout is the rollout that has started.
	Rollout *v1.RolloutStarted
	// Retry is set before Deploy waits and calls again.
	Retry *Retry
}

// Retry says why a call is repeated.
type Retry struct {
	Cause error
	Wait  time.Duration
}

// Print writes an event to standard output. Pass it to [Client.Deploy].
func Print(event Event) {
	if text := event.String(); text != "" {
		fmt.Println(text)
	}
}

// String describes the event for people, in as many lines as it takes. It is empty for events that only repeat others.
func (e Event) String() string {
	if e.Retry != nil {
		cause, _, _ := strings.Cut(e.Retry.Cause.Error(), "\n")
		return printable([]string{fmt.Sprintf("%s; retrying in %v", cause, e.Retry.Wait)})
	}
	if e.Rollout != nil {
		return printable(withWarnings("rollout "+e.Rollout.RolloutId, nil, e.Rollout.PlanWarnings))
	}

	var lines []string
	switch event := e.Run.GetEvent().(type) {
	case *v1.ExecuteResponse_RunStarted:
		title := "run "
		if event.RunStarted.DryRun {
			title = "dry run "
		}
		lines = withWarnings(title+event.RunStarted.RunId, event.RunStarted.Warnings, event.RunStarted.PlanWarnings)
	case *v1.ExecuteResponse_RunResumed:
		lines = withWarnings("another executor continues the run", event.RunResumed.Warnings, nil)
	case *v1.ExecuteResponse_StepProgress:
		lines = []string{e.Component + " waits for " + event.StepProgress.WaitingFor}
	case *v1.ExecuteResponse_TargetResult:
		lines = targetLines(e.Component, event.TargetResult)
	case *v1.ExecuteResponse_LeftOver:
		lines = []string{leftOverLine(event.LeftOver)}
	case *v1.ExecuteResponse_Summary:
		lines = summaryLines(event.Summary)
	}
	return printable(lines)
}

func targetLines(component string, result *v1.TargetResult) []string {
	what := word(result.Change)
	if result.Outcome != v1.Outcome_OUTCOME_SUCCEEDED {
		what = word(result.Outcome) + ": " + result.Error.GetMessage()
	} else if result.Kept != nil {
		what = "kept: " + result.Kept.Message
	}

	target := cmp.Or(result.GetCluster(), "the adapter "+result.GetAdapterAddress())
	lines := withWarnings(fmt.Sprintf("%s on %s: %s", component, target, what), result.Warnings, nil)
	for _, diff := range result.Diff {
		lines = append(lines, fmt.Sprintf("  %s: %s -> %s", diff.Path, diff.Before, diff.After))
	}
	return lines
}

func leftOverLine(leftOver *v1.LeftOver) string {
	what := cmp.Or(leftOver.Error.GetMessage(), leftOver.Kept.GetMessage(), "no longer in the design")
	if leftOver.Change != v1.Change_CHANGE_UNSPECIFIED {
		what = word(leftOver.Change)
	}
	return fmt.Sprintf("%s %s on %s: %s", leftOver.Object.GetKind(), leftOver.Object.GetName(), leftOver.Cluster, what)
}

func summaryLines(summary *v1.RunSummary) []string {
	var lines []string
	for _, row := range summary.Rows {
		if row.Because != "" {
			lines = append(lines, row.Component+": "+row.Because)
		} else if row.Outcome != v1.Outcome_OUTCOME_SUCCEEDED {
			lines = append(lines, row.Component+": "+word(row.Outcome))
		}
	}
	if summary.Complete {
		lines = append(lines, withWarnings(word(summary.Verdict), summary.Warnings, nil)...)
	}
	return lines
}

func withWarnings(line string, warnings []string, ofPlan []*v1.Warning) []string {
	lines := []string{line}
	for _, warning := range ofPlan {
		lines = append(lines, "  warning: "+warning.Message)
	}
	for _, warning := range warnings {
		lines = append(lines, "  warning: "+warning)
	}
	return lines
}

// word turns a value such as OUTCOME_ROLLED_BACK into "rolled back".
func word(value fmt.Stringer) string {
	_, name, _ := strings.Cut(value.String(), "_")
	return strings.ToLower(strings.ReplaceAll(cmp.Or(name, value.String()), "_", " "))
}

// printable joins lines. Names and messages come from designs and clusters, whose control characters must not reach a terminal.
func printable(lines []string) string {
	cleaned := make([]string, len(lines))
	for index, line := range lines {
		cleaned[index] = strings.Map(func(character rune) rune {
			if unicode.IsControl(character) {
				return ' '
			}
			return character
		}, line)
	}
	return strings.Join(cleaned, "\n")
}
