package main

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/util/keyutil"
)

// certificateSecret keeps the certificate for later pods. Nobody owns it, so it outlasts the operator.
const certificateSecret = "operator-tls"

// loadCertificate returns the certificate of the webhooks, which is its own CA. The first pod creates it.
func (o *operator) loadCertificate(ctx context.Context) (tls.Certificate, error) {
	secret, err := o.local(secrets).Get(ctx, certificateSecret, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		secret, err = o.createCertificate(ctx)
	}
	if err != nil {
		return tls.Certificate{}, err
	}

	certificate, certificateErr := base64.StdEncoding.DecodeString(text(secret, "data", "tls.crt"))
	key, keyErr := base64.StdEncoding.DecodeString(text(secret, "data", "tls.key"))
	if err := errors.Join(certificateErr, keyErr); err != nil {
		return tls.Certificate{}, err
	}

	o.authority = certificate
	return tls.X509KeyPair(certificate, key)
}

func (o *operator) createCertificate(ctx context.Context) (*unstructured.Unstructured, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}

	template := &x509.Certificate{
		DNSNames:  []string{"*." + o.namespace + ".svc"},
		NotBefore: time.Now().Add(-time.Hour),
		NotAfter:  time.Now().Add(24 * time.Hour),
	}
	certificate, certificateErr := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	keyText, keyErr := keyutil.MarshalPrivateKeyToPEM(key)
	if err := errors.Join(certificateErr, keyErr); err != nil {
		return nil, err
	}

	secret := newObject("v1", "Secret", certificateSecret)
	secret.Object["stringData"] = fields{
		"tls.crt": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})),
		"tls.key": string(keyText),
	}
	return o.local(secrets).Create(ctx, secret, metav1.CreateOptions{})
}

// injectAuthority puts the CA into the webhook configurations that are named after the namespace, and into the CRD of Databases.
func (o *operator) injectAuthority(ctx context.Context) error {
	admission := schema.GroupVersion{Group: "admissionregistration.k8s.io", Version: "v1"}
	return errors.Join(
		o.inject(ctx, o.client.Resource(admission.WithResource("validatingwebhookconfigurations")), o.namespace),
		o.inject(ctx, o.client.Resource(admission.WithResource("mutatingwebhookconfigurations")), o.namespace),
		o.inject(ctx, o.client.Resource(crds), "databases."+o.group),
	)
}

func (o *operator) inject(ctx context.Context, kind dynamic.ResourceInterface, name string) error {
	object, err := kind.Get(ctx, name, metav1.GetOptions{})
	if err != nil {
		return ignoreNotFound(err)
	}

	webhooks, _ := object.Object["webhooks"].([]any)
	if conversion, found, _ := unstructured.NestedFieldNoCopy(object.Object, "spec", "conversion", "webhook"); found {
		webhooks = append(webhooks, conversion)
	}

	bundle := base64.StdEncoding.EncodeToString(o.authority)
	changed := false
	for _, webhook := range webhooks {
		config := webhook.(fields)["clientConfig"].(fields)
		changed = changed || config["caBundle"] != bundle
		config["caBundle"] = bundle
	}
	if !changed {
		return nil
	}

	_, err = kind.Update(ctx, object, metav1.UpdateOptions{})
	return err
}
