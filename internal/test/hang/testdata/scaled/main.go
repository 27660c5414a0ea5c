// Command scaled prints the timeout that its build uses for one second.
package main

import (
	"time"

	"github.com/weir-ml/weir/internal/wait/timescale"
)

func main() { println(timescale.Of(time.Second).String()) }
