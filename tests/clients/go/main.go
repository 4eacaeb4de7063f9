// Deploys or undeploys a design, or does a dry run: client [--token-file FILE] deploy|undeploy|dry-run DESIGN CLUSTER[=KUBECONFIG]...
// EXECUTOR is the executor's address. A second start with the same REQUEST_ID joins the first one's run.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"

	"switchyard.dev/switchyard"
	v1 "switchyard.dev/switchyard/v1"
)

var tokenFile = flag.String("token-file", "", "file with a bearer token")

func main() {
	flag.Parse()
	ctx, cancel := context.WithCancelCause(context.Background())
	interrupts := make(chan os.Signal, 1)
	signal.Notify(interrupts, os.Interrupt)
	go func() {
		<-interrupts
		signal.Stop(interrupts)
		cancel(errors.New("Ctrl-C"))
	}()

	if err := run(ctx, flag.Arg(0), flag.Arg(1), flag.Args()[2:]); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

func run(ctx context.Context, command, design string, clusters []string) error {
	request, err := switchyard.ReadRequest(design)
	if err != nil {
		return err
	}
	request.RequestId = os.Getenv("REQUEST_ID")
	request.Plan.DryRun = command == "dry-run"
	if command == "undeploy" {
		request.Plan.Operation = v1.Operation_OPERATION_UNDEPLOY
	}

	for _, cluster := range clusters {
		name, path, hasKubeconfig := strings.Cut(cluster, "=")
		request.Plan.Clusters = append(request.Plan.Clusters, name)
		if hasKubeconfig {
			text, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			request.Access = append(request.Access, &v1.ClusterAccess{Name: name, Source: &v1.ClusterAccess_Kubeconfig{Kubeconfig: string(text)}})
		}
	}

	client, err := switchyard.Connect(cmp.Or(os.Getenv("EXECUTOR"), "localhost:7002"), switchyard.WithTokenFile(*tokenFile))
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = client.Deploy(ctx, request, switchyard.Print)
	return err
}
