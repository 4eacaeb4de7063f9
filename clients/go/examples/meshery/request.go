package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/types/known/structpb"

	v1 "switchyard.dev/switchyard/v1"
)

// component is a component of the design, as Meshery has it.
type component map[string]any

// text returns the string under some keys, or "".
func (c component) text(keys ...string) string {
	var value any = map[string]any(c)
	for _, key := range keys {
		object, _ := value.(map[string]any)
		value = object[key]
	}
	text, _ := value.(string)
	return text
}

func (c component) model() string {
	return cmp.Or(c.text("model", "name"), c.text("modelReference", "name"))
}

// withModel returns a copy whose model has another name.
func (c component) withModel(name string) component {
	renamed := maps.Clone(c)
	for _, key := range []string{"model", "modelReference"} {
		if model, isObject := c[key].(map[string]any); isObject {
			model = maps.Clone(model)
			model["name"] = name
			renamed[key] = model
		}
	}
	return renamed
}

// requestOf also returns the components by their ids.
func requestOf(input Input) (*v1.DeployRequest, map[string]component, error) {
	var design map[string]json.RawMessage
	if err := json.Unmarshal(input.Design, &design); err != nil {
		return nil, nil, fmt.Errorf("the design cannot be read: %w", err)
	}
	var listed []component
	decoder := json.NewDecoder(bytes.NewReader(design["components"]))
	// A float64 would change large integers.
	decoder.UseNumber()
	if err := decoder.Decode(&listed); err != nil {
		return nil, nil, fmt.Errorf("the components of the design cannot be read: %w", err)
	}

	components := map[string]component{}
	for _, one := range listed {
		components[one.text("id")] = one
	}
	registry, routed, err := registryOf(listed, input.Registrants)
	if err != nil {
		return nil, nil, err
	}
	if design["components"], err = json.Marshal(routed); err != nil {
		return nil, nil, err
	}
	document, err := json.Marshal(design)
	if err != nil {
		return nil, nil, err
	}

	plan := &v1.PlanRequest{
		Design:    &v1.Design{Source: &v1.Design_Document{Document: string(document)}},
		Operation: v1.Operation_OPERATION_UNDEPLOY,
		DryRun:    input.Options.DryRun,
		Clusters:  slices.Sorted(maps.Keys(input.Contexts)),
		Registry:  registry,
	}
	if !input.Options.Delete {
		plan.Operation = v1.Operation_OPERATION_DEPLOY
		plan.IncludeDependencies = !input.Options.SkipCRD
		plan.Options = &v1.RunOptions{
			CreateNamespaces:    true,
			TakeOverManagers:    []string{"meshery"},
			UpgradeDependencies: input.Options.Upgrade && !input.Options.SkipCRD,
		}
	}

	request := &v1.DeployRequest{Plan: plan}
	for _, id := range plan.Clusters {
		kubeconfig := &v1.ClusterAccess_Kubeconfig{Kubeconfig: input.Contexts[id]}
		request.Access = append(request.Access, &v1.ClusterAccess{Name: id, Source: kubeconfig})
	}
	return request, components, nil
}

// route is how the components of a model are deployed.
type route struct {
	model, kind, host, port, chart string
}

// registryOf returns the registry for some components, and the components as they have to be sent with it.
//
// Meshery has a registrant for each kind, and Switchyard for each model. So a model that has several routes gets a name for each.
// Adapters see that name, so they are served first and keep the real one.
func registryOf(components []component, registrants map[string]Connection) (*v1.Registry, []component, error) {
	registry := &v1.Registry{}
	routed := slices.Clone(components)
	names := map[route]string{}
	routesOfModel := map[string]int{}

	for _, wantsAdapter := range []bool{true, false} {
		for index, one := range components {
			connection, isKnown := registrants[one.text("id")]
			port, isAdapter := connection.Metadata["port"]
			if metadata, _ := one["metadata"].(map[string]any); metadata["isAnnotation"] == true || isAdapter != wantsAdapter {
				continue
			}
			if !isKnown {
				return nil, nil, fmt.Errorf("component %q has no registrant", one.text("displayName"))
			}

			way := route{model: one.model(), kind: connection.Kind}
			if isAdapter {
				way.host = component(connection.Metadata).text("host_name")
				way.port = fmt.Sprint(port)
			} else if connection.Kind == "artifacthub" {
				way.chart = one.text("model", "metadata", "source_uri")
			}

			if _, isListed := names[way]; !isListed {
				routesOfModel[way.model]++
				names[way] = way.model
				if count := routesOfModel[way.model]; count > 1 {
					names[way] = fmt.Sprintf("%s (%d)", way.model, count)
				}
				add(registry, names[way], way, isAdapter)
			}
			routed[index] = one.withModel(names[way])
		}
	}
	return registry, routed, nil
}

// add gives a model a registrant of the same name.
func add(registry *v1.Registry, name string, way route, isAdapter bool) {
	registrant := &v1.Registrant{Name: name, Kind: way.kind, Host: way.host}
	// A port that is no number is sent too, so that the planner refuses it instead of taking the direct path.
	if isAdapter {
		registrant.Port = structpb.NewStringValue(way.port)
	}

	model := &v1.Model{Name: name, Registrant: name}
	if way.chart != "" {
		model.Chart = &v1.Chart{Url: way.chart}
	}
	registry.Registrants = append(registry.Registrants, registrant)
	registry.Models = append(registry.Models, model)
}
