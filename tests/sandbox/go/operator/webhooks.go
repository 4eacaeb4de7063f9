package main

import (
	"encoding/json"
	"log"
	"net/http"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// review is an AdmissionReview or a ConversionReview.
type review struct {
	APIVersion string   `json:"apiVersion"`
	Kind       string   `json:"kind"`
	Request    *request `json:"request,omitempty"`
	Response   fields   `json:"response,omitempty"`
}

type request struct {
	UID string `json:"uid"`
	// Object is the object to admit.
	Object unstructured.Unstructured `json:"object"`
	// Objects are to be converted to DesiredAPIVersion.
	Objects           []unstructured.Unstructured `json:"objects"`
	DesiredAPIVersion string                      `json:"desiredAPIVersion"`
}

func (o *operator) webhooks() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /validate", o.admission(o.validate))
	mux.Handle("POST /mutate", o.admission(mutate))
	mux.Handle("POST /convert", reviewer(o.convert))
	return mux
}

func (o *operator) admission(respond func(*request) fields) http.Handler {
	if o.fault == hangs {
		return http.HandlerFunc(func(_ http.ResponseWriter, call *http.Request) { <-call.Context().Done() })
	}
	return reviewer(respond)
}

func reviewer(respond func(*request) fields) http.Handler {
	return http.HandlerFunc(func(writer http.ResponseWriter, call *http.Request) {
		var asked review
		if err := json.NewDecoder(call.Body).Decode(&asked); err != nil || asked.Request == nil {
			http.Error(writer, "the body is not a review", http.StatusBadRequest)
			return
		}

		response := respond(asked.Request)
		response["uid"] = asked.Request.UID

		writer.Header().Set("Content-Type", "application/json")
		if err := json.NewEncoder(writer).Encode(review{APIVersion: asked.APIVersion, Kind: asked.Kind, Response: response}); err != nil {
			log.Print(err)
		}
	})
}

func (o *operator) validate(*request) fields {
	if o.fault == denies {
		return fields{"allowed": false, "status": fields{"message": "this version denies everything"}}
	}
	return fields{"allowed": true}
}

// mutate gives a Database a default tier.
func mutate(asked *request) fields {
	if text(&asked.Object, "spec", "tier") != "" {
		return fields{"allowed": true}
	}
	return fields{"allowed": true, "patchType": "JSONPatch", "patch": []byte(`[{"op": "add", "path": "/spec/tier", "value": "standard"}]`)}
}

// convert renames the field that is spec.size in v1, and spec.capacity in v1beta1.
func (o *operator) convert(asked *request) fields {
	if o.fault == failsConversion {
		return fields{"result": fields{"status": "Failure", "message": "this version cannot convert"}}
	}

	from, to := "capacity", "size"
	if strings.HasSuffix(asked.DesiredAPIVersion, "/v1beta1") {
		from, to = to, from
	}

	converted := []fields{}
	for _, object := range asked.Objects {
		object.SetAPIVersion(asked.DesiredAPIVersion)
		if spec, _ := object.Object["spec"].(fields); spec[from] != nil {
			spec[to] = spec[from]
			delete(spec, from)
		}
		converted = append(converted, object.Object)
	}
	return fields{"result": fields{"status": "Success"}, "convertedObjects": converted}
}
