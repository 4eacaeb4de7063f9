package main

import (
	"context"
	"encoding/json"
	"errors"

	"switchyard.dev/switchyard"
	v1 "switchyard.dev/switchyard/v1"
)

// Input is what Meshery's handler has after the stage Validator.
type Input struct {
	// Design is the hydrated design as JSON, with the id that the handler has chosen.
	Design json.RawMessage `json:"design"`
	// Registrants has the connection that generateHosts returns for each component, by the component's id.
	Registrants map[string]Connection `json:"registrants"`
	// Contexts has the kubeconfig of each selected cluster, by the id of its context.
	Contexts map[string]string `json:"contexts"`
	Options  Options           `json:"options"`
}

// Connection is a registrant of Meshery's registry.
type Connection struct {
	Kind string `json:"kind"`
	// Metadata has host_name and port if the registrant is an adapter.
	Metadata map[string]any `json:"metadata"`
}

// Options has the method and the query of the handler's request.
type Options struct {
	Delete  bool `json:"delete"`
	DryRun  bool `json:"dryRun"`
	SkipCRD bool `json:"skipCRD"`
	Upgrade bool `json:"upgrade"`
}

// Stage deploys, undeploys or tries a design, and returns the answer of the handler: a summary by the ids of the components, or a
// dryRunResponse.
//
// As in Meshery, components that fail are part of the answer and no error. A run that does not succeed for a reason which no component
// shows returns both.
func Stage(ctx context.Context, client *switchyard.Client, input Input) (map[string]any, error) {
	request, components, err := requestOf(input)
	if err != nil {
		return nil, err
	}

	// The result of a step may leave targets out, which their own events never do.
	targets := map[string][]*v1.TargetResult{}
	result, err := client.Deploy(ctx, request, func(event switchyard.Event) {
		if event.Run.GetRunStarted() != nil {
			clear(targets)
		}
		if target := event.Run.GetTargetResult(); target != nil {
			targets[target.StepId] = append(targets[target.StepId], target)
		}
	})
	if result.Summary == nil {
		return nil, err
	}

	finished := run{result: result, targets: targets, components: components, clusters: request.Plan.Clusters}
	if errors.Is(err, switchyard.ErrNotSucceeded) && finished.hasUnsuccessfulStep() {
		err = nil
	}
	if input.Options.DryRun {
		return map[string]any{"dryRunResponse": finished.dryRunResponse()}, err
	}
	return finished.summary(), err
}

// run is a run that has ended.
type run struct {
	result *switchyard.Result
	// The results of each step's targets, by its id, which is that of its component.
	targets    map[string][]*v1.TargetResult
	components map[string]component
	clusters   []string
}

func (r run) hasUnsuccessfulStep() bool {
	for _, row := range r.result.Summary.Rows {
		if row.Outcome != v1.Outcome_OUTCOME_SUCCEEDED {
			return true
		}
	}
	return false
}
