package main

import (
	"cmp"
	"strings"

	v1 "switchyard.dev/switchyard/v1"
)

// DryRunResult is what would become of a component on one cluster.
type DryRunResult struct {
	Success   bool         `json:"success"`
	Error     *DryRunError `json:"error"`
	Component component    `json:"component"`
}

// DryRunError always has a cause, since the UI takes an empty list for no error.
type DryRunError struct {
	Status string
	Causes []Cause
}

// Cause is one line of the UI's list of errors.
type Cause struct {
	Type    string
	Message string
	// FieldPath begins with the component's name and `settings`, which the UI cuts off.
	FieldPath string
}

// dryRunResponse returns the results by the names of the components and the ids of the contexts.
func (r run) dryRunResponse() map[string]map[string]DryRunResult {
	response := map[string]map[string]DryRunResult{}
	for _, row := range r.result.Summary.Rows {
		if response[row.Component] == nil {
			response[row.Component] = map[string]DryRunResult{}
		}

		for _, cluster := range r.clusters {
			result := DryRunResult{Success: true, Component: r.components[row.StepId]}
			causes := r.causesOn(cluster, row)
			// Components can share a name, and one that succeeds must not hide one that fails.
			if earlier := response[row.Component][cluster]; earlier.Error != nil {
				result.Component = earlier.Component
				causes = append(earlier.Error.Causes, causes...)
			}

			if len(causes) > 0 {
				result.Success = false
				result.Error = &DryRunError{Status: "Failure", Causes: causes}
			}
			response[row.Component][cluster] = result
		}
	}
	return response
}

// causesOn returns why a component is not known to succeed on a cluster. The UI has no third state, so a result that cannot be
// determined counts as an error, which the user can choose to pass.
func (r run) causesOn(cluster string, row *v1.SummaryRow) []Cause {
	whole := row.Component + ".settings"
	for _, target := range r.targets[row.StepId] {
		if target.GetCluster() != cluster {
			continue
		}

		failure := target.Error
		switch withheld := r.result.Steps[row.StepId].GetWouldBeWithheld(); {
		case target.Outcome == v1.Outcome_OUTCOME_INDETERMINATE:
			return []Cause{{"Indeterminate", "This could not be checked, and may succeed: " + failure.GetMessage(), whole}}
		case target.Outcome != v1.Outcome_OUTCOME_SUCCEEDED:
			return causesOf(failure, row.Component)
		case withheld != nil:
			return []Cause{{"Withheld", "It would be withheld, because " + withheld.RootComponent + " would fail", whole}}
		default:
			return nil
		}
	}
	return []Cause{{"Indeterminate", cmp.Or(verdictOf(row), "This could not be checked"), whole}}
}

func causesOf(failure *v1.Failure, name string) []Cause {
	var causes []Cause
	for _, cause := range failure.GetCauses() {
		path := strings.TrimSuffix(name+".settings."+strings.TrimPrefix(cause.Field, "."), ".")
		causes = append(causes, Cause{cause.Reason, cause.Message, path})
	}
	if len(causes) == 0 {
		return []Cause{{failure.GetReason(), failure.GetMessage(), name + ".settings"}}
	}
	return causes
}
