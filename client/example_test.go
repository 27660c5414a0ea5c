package client_test

import (
	"context"
	"fmt"
	"log"
	"time"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
	"github.com/weir-ml/weir/client"
)

// This example submits a workflow to the cluster that the user is logged in to.
func ExampleDial() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	conn, err := client.Dial(ctx, client.DialConfig{})
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()

	submission, err := client.Prepare(ctx, "workflow.yaml", []string{"epochs=3"})
	if err != nil {
		log.Fatal(err)
	}
	if err := submission.Store(ctx, conn, nil); err != nil {
		log.Fatal(err)
	}
	request, err := conn.SubmitRun(ctx, submission.Request)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("submitted run", request.GetRun().GetNumber())

	runs, err := conn.ListRuns(ctx, &weirv1.ListRunsRequest{Summaries: true, Limit: 10})
	if err != nil {
		log.Fatal(err)
	}
	for _, run := range runs.GetSummaries() {
		fmt.Println(run.GetNumber(), run.GetWorkflow(), run.GetState())
	}
}
