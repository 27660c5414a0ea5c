// Print reads the description of a dataset, and prints the records as a JSON list. Its argument is the directory of the files.
package main

import (
	"context"
	"encoding/json"
	"io"
	"log"
	"os"

	"github.com/weir-ml/weir/test/released/records"
)

func main() {
	description, err := io.ReadAll(os.Stdin)
	if err != nil {
		log.Fatal(err)
	}
	lines, err := records.Read(context.Background(), description, os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	if err := json.NewEncoder(os.Stdout).Encode(lines); err != nil {
		log.Fatal(err)
	}
}
