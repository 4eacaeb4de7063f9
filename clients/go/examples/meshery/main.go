// This example takes the place of the stages DryRun and Provision in Meshery's server: see Stage. To try it, give it an Input as JSON:
//
//	go run . localhost:7002 < input.json
//
// It prints what Meshery's handler would answer. The files other than this one are meant to be copied into Meshery.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"os/signal"

	"switchyard.dev/switchyard"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: meshery EXECUTOR < input.json")
	}
	client, err := switchyard.Connect(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}

	var input Input
	decoder := json.NewDecoder(os.Stdin)
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&input); err != nil {
		log.Fatalf("the input cannot be read: %v", err)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	response, stageErr := Stage(ctx, client, input)
	if response != nil {
		encoder := json.NewEncoder(os.Stdout)
		encoder.SetIndent("", "  ")
		if err := encoder.Encode(response); err != nil {
			log.Fatal(err)
		}
	}
	if stageErr != nil {
		log.Fatal(stageErr)
	}
}
