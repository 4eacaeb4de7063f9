package main

import (
	"context"
	"encoding/json"
	"errors"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
)

// fields is a JSON object.
type fields = map[string]any

func newObject(apiVersion, kind, name string) *unstructured.Unstructured {
	return &unstructured.Unstructured{Object: fields{"apiVersion": apiVersion, "kind": kind, "metadata": fields{"name": name}}}
}

// newPart returns an object that has the name of its owner.
func newPart(apiVersion, kind string, owner *unstructured.Unstructured) *unstructured.Unstructured {
	part := newObject(apiVersion, kind, owner.GetName())
	part.SetOwnerReferences([]metav1.OwnerReference{*metav1.NewControllerRef(owner, owner.GroupVersionKind())})
	return part
}

// text returns the string at a path, or "".
func text(object *unstructured.Unstructured, path ...string) string {
	value, _, _ := unstructured.NestedString(object.Object, path...)
	return value
}

// ensure creates an object unless one with its name exists, and returns the one in the cluster.
func ensure(ctx context.Context, kind dynamic.ResourceInterface, object *unstructured.Unstructured) (*unstructured.Unstructured, error) {
	existing, err := kind.Get(ctx, object.GetName(), metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return kind.Create(ctx, object, metav1.CreateOptions{})
	}
	return existing, err
}

// each visits all objects of a kind. A kind that is not served has none.
func each(ctx context.Context, kind dynamic.ResourceInterface, visit func(*unstructured.Unstructured) error) error {
	list, err := kind.List(ctx, metav1.ListOptions{})
	if err != nil {
		return ignoreNotFound(err)
	}

	for _, object := range list.Items {
		err = errors.Join(err, visit(&object))
	}
	return err
}

func patch(ctx context.Context, kind dynamic.ResourceInterface, object *unstructured.Unstructured, change fields, subresource ...string) error {
	body, err := json.Marshal(change)
	if err != nil {
		return err
	}

	_, err = kind.Patch(ctx, object.GetName(), types.MergePatchType, body, metav1.PatchOptions{}, subresource...)
	return err
}

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
