package main

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

const (
	// registrationDelay is longer than a deployment waits for a kind that nothing provides.
	registrationDelay = 6 * time.Second
	// cleanUpTime is how long a deleted Ticket needs the operator.
	cleanUpTime = 3 * time.Second

	finalizer = "operator.test/clean-up"
	// settingsKey is the annotation of a Deployment that names its ConfigMap.
	settingsKey = "operator.test/settings"
	// digestKey is the annotation of a pod template with the digest of that ConfigMap.
	digestKey = "operator.test/digest"
)

// registerSchedules creates a CRD that no manifest has.
func (o *operator) registerSchedules(ctx context.Context) error {
	if time.Since(o.started) < registrationDelay {
		return nil
	}

	anything := fields{"openAPIV3Schema": fields{"type": "object", "x-kubernetes-preserve-unknown-fields": true}}
	crd := newObject("apiextensions.k8s.io/v1", "CustomResourceDefinition", "schedules."+o.group)
	crd.Object["spec"] = fields{
		"group":    o.group,
		"scope":    "Namespaced",
		"names":    fields{"kind": "Schedule", "plural": "schedules"},
		"versions": []any{fields{"name": "v1", "served": true, "storage": true, "schema": anything}},
	}
	_, err := ensure(ctx, o.client.Resource(crds), crd)
	return err
}

func (o *operator) provideDatabases(ctx context.Context) error {
	return each(ctx, o.own("databases"), func(database *unstructured.Unstructured) error {
		if observedGeneration(database) == database.GetGeneration() {
			return nil
		}
		if err := o.createParts(ctx, database); err != nil {
			return err
		}

		ready := fields{"type": "Ready", "status": "True"}
		status := fields{"observedGeneration": database.GetGeneration(), "conditions": []any{ready}}
		return patch(ctx, o.own("databases"), database, fields{"status": status}, "status")
	})
}

// createParts creates what a Database owns. Its claim gets the annotations in spec.claimAnnotations.
func (o *operator) createParts(ctx context.Context, database *unstructured.Unstructured) error {
	shard, err := ensure(ctx, o.own("shards"), newPart(o.group+"/v1", "Shard", database))
	if err != nil {
		return err
	}

	ticket := newPart(o.group+"/v1", "Ticket", shard)
	ticket.SetFinalizers([]string{finalizer})
	_, ticketErr := ensure(ctx, o.own("tickets"), ticket)

	annotations, _, _ := unstructured.NestedStringMap(database.Object, "spec", "claimAnnotations")
	claim := newPart("v1", "PersistentVolumeClaim", shard)
	claim.SetAnnotations(annotations)
	claim.Object["spec"] = fields{"accessModes": []any{"ReadWriteOnce"}, "resources": fields{"requests": fields{"storage": "1Mi"}}}
	_, claimErr := ensure(ctx, o.local(claims), claim)

	return errors.Join(ticketErr, claimErr)
}

func (o *operator) finalizeTickets(ctx context.Context) error {
	return each(ctx, o.own("tickets"), func(ticket *unstructured.Unstructured) error {
		deleted := ticket.GetDeletionTimestamp()
		if deleted == nil || time.Since(deleted.Time) < cleanUpTime {
			return nil
		}
		return patch(ctx, o.own("tickets"), ticket, fields{"metadata": fields{"finalizers": nil}})
	})
}

func (o *operator) restartWorkloads(ctx context.Context) error {
	return each(ctx, o.local(deployments), func(deployment *unstructured.Unstructured) error {
		name := deployment.GetAnnotations()[settingsKey]
		if name == "" {
			return nil
		}
		settings, err := o.local(configMaps).Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return ignoreNotFound(err)
		}

		digest := fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, settings.Object["data"])))
		if text(deployment, "spec", "template", "metadata", "annotations", digestKey) == digest {
			return nil
		}

		template := fields{"metadata": fields{"annotations": fields{digestKey: digest}}}
		return patch(ctx, o.local(deployments), deployment, fields{"spec": fields{"template": template}})
	})
}

func observedGeneration(object *unstructured.Unstructured) int64 {
	generation, _, _ := unstructured.NestedInt64(object.Object, "status", "observedGeneration")
	return generation
}
