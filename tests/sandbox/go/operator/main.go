// Command operator is a small operator for tests with real pods. It serves the namespace of its pod, and the API group
// NAMESPACE.operator.test, so that several can run in one cluster.
//
// A Database owns a Shard, which owns a PersistentVolumeClaim and a Ticket. Only the Ticket has a finalizer. The operator also serves
// webhooks (webhooks.go), injects their CA (certificate.go), registers the kind Schedule some seconds after it is ready, and restarts
// the Deployments whose settings change (reconcile.go).
//
// The variable FAULT makes it misbehave: see the type fault.
package main

import (
	"context"
	"crypto/tls"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
)

// fault is a way to misbehave.
type fault string

const (
	// exits ends the process as soon as it starts.
	exits fault = "exit"
	// denies makes the validating webhook deny every write.
	denies fault = "deny"
	// hangs makes the admission webhooks never answer.
	hangs fault = "hang"
	// failsConversion makes the conversion webhook fail every request.
	failsConversion fault = "conversion"
)

// betweenPasses is the pause after each pass over all objects.
const betweenPasses = 500 * time.Millisecond

type operator struct {
	client    dynamic.Interface
	namespace string
	group     string
	fault     fault
	// authority is the CA of the webhooks, in PEM.
	authority []byte
	started   time.Time
}

var (
	secrets     = schema.GroupVersionResource{Version: "v1", Resource: "secrets"}
	configMaps  = schema.GroupVersionResource{Version: "v1", Resource: "configmaps"}
	claims      = schema.GroupVersionResource{Version: "v1", Resource: "persistentvolumeclaims"}
	deployments = schema.GroupVersionResource{Group: "apps", Version: "v1", Resource: "deployments"}
	crds        = schema.GroupVersionResource{Group: "apiextensions.k8s.io", Version: "v1", Resource: "customresourcedefinitions"}
)

func main() {
	namespace := os.Getenv("NAMESPACE")
	o := &operator{namespace: namespace, group: namespace + ".operator.test", fault: fault(os.Getenv("FAULT")), started: time.Now()}
	if o.fault == exits {
		log.Fatal("exiting, as FAULT asks")
	}

	// The Service leads to this pod for a moment after it is deleted. A call that finds nobody there would hang for half a minute.
	signal.Ignore(syscall.SIGTERM)

	config, err := rest.InClusterConfig()
	if err != nil {
		log.Fatal(err)
	}
	config.QPS = -1
	config.Timeout = 3 * time.Second
	o.client = dynamic.NewForConfigOrDie(config)

	ctx := context.Background()
	certificate, err := o.loadCertificate(ctx)
	if err != nil {
		log.Fatal(err)
	}

	// Separate loops, so that a kind that cannot be read does not delay the CA that would repair it.
	for _, pass := range []func(context.Context) error{
		o.injectAuthority, o.registerSchedules, o.provideDatabases, o.finalizeTickets, o.restartWorkloads,
	} {
		go repeat(ctx, pass)
	}

	server := &http.Server{
		Addr:              ":8443",
		Handler:           o.webhooks(),
		ReadHeaderTimeout: 5 * time.Second,
		TLSConfig:         &tls.Config{Certificates: []tls.Certificate{certificate}},
	}
	log.Fatal(server.ListenAndServeTLS("", ""))
}

func repeat(ctx context.Context, pass func(context.Context) error) {
	for {
		if err := pass(ctx); err != nil {
			log.Print(err)
		}
		time.Sleep(betweenPasses)
	}
}

// own returns a client for a kind of the operator's group.
func (o *operator) own(plural string) dynamic.ResourceInterface {
	return o.local(schema.GroupVersionResource{Group: o.group, Version: "v1", Resource: plural})
}

// local returns a client for a kind in the operator's namespace.
func (o *operator) local(resource schema.GroupVersionResource) dynamic.ResourceInterface {
	return o.client.Resource(resource).Namespace(o.namespace)
}
