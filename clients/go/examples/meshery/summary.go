package main

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	v1 "switchyard.dev/switchyard/v1"
)

// ContextResult is what became of a component on one cluster or adapter.
type ContextResult struct {
	Summary    []Row
	SystemName string
	Location   string
}

// Row is one line of the receipt in Meshery's UI. That shows neither Message nor Location, so Error repeats them.
type Row struct {
	Kind           string
	Model          string
	CompName       string
	Success        bool
	DesignName     string
	Message        string
	Error          *Error
	IsPrerequisite bool
}

// Error has the fields of a MeshKit error that the UI shows, as Markdown.
type Error struct {
	LongDescription      []string
	ProbableCause        []string
	SuggestedRemediation []string
}

// summary returns the results of each component, by its id.
func (r run) summary() map[string]any {
	summary := map[string]any{}
	for _, row := range r.result.Summary.Rows {
		var results []ContextResult
		for _, target := range r.targets[row.StepId] {
			results = append(results, r.contextResult(row, target))
		}

		// The step has failed as a whole, or was not attempted everywhere.
		if row.Outcome != v1.Outcome_OUTCOME_SUCCEEDED && len(row.TargetsFailed) == 0 {
			results = append(results, ContextResult{Summary: []Row{r.failedRow(row.StepId, verdictOf(row), nil)}})
		}
		summary[row.StepId] = results
	}
	return summary
}

// verdictOf says that a component was not attempted, since the UI calls every row without success failed.
func verdictOf(row *v1.SummaryRow) string {
	if row.Outcome == v1.Outcome_OUTCOME_WITHHELD || row.Outcome == v1.Outcome_OUTCOME_CANCELLED {
		return "Not attempted; " + row.Because
	}
	return row.Because
}

func (r run) contextResult(row *v1.SummaryRow, target *v1.TargetResult) ContextResult {
	result := ContextResult{Location: target.GetAdapterAddress()}
	place := "adapter " + result.Location
	if cluster := target.GetCluster(); cluster != "" {
		result.Location = r.serverOf(cluster)
		place = "cluster " + result.Location
	}

	for _, chart := range row.Prerequisites {
		if chart.Cluster != target.GetCluster() {
			continue
		}
		line := r.row(row.StepId, chart.Note)
		if chart.Outcome != v1.Outcome_OUTCOME_SUCCEEDED {
			line = r.failedRow(row.StepId, fmt.Sprintf("Its chart has failed on %s: %s", place, chart.Error.GetMessage()), chart.Error)
		}
		line.IsPrerequisite = true
		result.Summary = append(result.Summary, line)
	}

	line := r.row(row.StepId, strings.ToLower(strings.TrimPrefix(target.Change.String(), "CHANGE_"))+" on "+place)
	switch {
	case target.Outcome == v1.Outcome_OUTCOME_INDETERMINATE:
		line = r.failedRow(row.StepId, fmt.Sprintf("The result on %s is not known: %s", place, target.Error.GetMessage()), target.Error)
	case target.Outcome != v1.Outcome_OUTCOME_SUCCEEDED:
		line = r.failedRow(row.StepId, fmt.Sprintf("Failed on %s: %s", place, target.Error.GetMessage()), target.Error)
	case target.Kept != nil:
		line = r.failedRow(row.StepId, fmt.Sprintf("Kept on %s: %s", place, target.Kept.Message), nil)
	}
	result.Summary = append(result.Summary, line)
	return result
}

func (r run) serverOf(cluster string) string {
	for _, known := range r.result.Started.Clusters {
		if known.Name == cluster {
			return cmp.Or(known.Server, cluster)
		}
	}
	return cluster
}

func (r run) row(id, message string) Row {
	planned := r.result.Steps[id].GetComponent()
	return Row{
		Kind:       planned.GetKind(),
		Model:      cmp.Or(r.components[id].model(), planned.GetModel()),
		CompName:   planned.GetName(),
		Success:    true,
		DesignName: r.result.Started.Design.GetName(),
		Message:    message,
	}
}

func (r run) failedRow(id, message string, failure *v1.Failure) Row {
	row := r.row(id, message)
	row.Success = false
	row.Error = &Error{LongDescription: []string{escaped(message)}, ProbableCause: []string{}, SuggestedRemediation: []string{}}

	for _, cause := range failure.GetCauses() {
		row.Error.ProbableCause = append(row.Error.ProbableCause, escaped(strings.TrimPrefix(cause.Field+": "+cause.Message, ": ")))
	}
	if failure.GetRetryable() {
		row.Error.SuggestedRemediation = []string{"Try again later."}
	}
	return row
}

var punctuation = regexp.MustCompile("[[:punct:]]")

// escaped keeps names and messages of a design or a cluster from becoming links, images or HTML. Markdown allows a backslash before any
// ASCII punctuation.
func escaped(text string) string {
	return punctuation.ReplaceAllString(strings.Join(strings.Fields(text), " "), `\$0`)
}
