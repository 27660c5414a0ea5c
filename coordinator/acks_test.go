package coordinator

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-ml/weir/state"
)

// countedCondition counts how often it is evaluated.
type countedCondition struct {
	met   bool
	calls int
}

func (c *countedCondition) isMet(*state.Machine) bool {
	c.calls++
	return c.met
}

func TestReportsDoNotWaitBehindWithheldOnes(t *testing.T) {
	var acks acknowledgments
	expect := func(want string) {
		t.Helper()
		var got []string
		for _, order := range acks.take(nil) {
			if order.GetReceivedOnly() > 0 {
				got = append(got, fmt.Sprint("only ", order.GetReceivedOnly()))
			} else {
				got = append(got, fmt.Sprint("up to ", order.GetReceived()))
			}
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	first, second := new(countedCondition), new(countedCondition)
	for i, until := range []condition{nil, first, second, nil, first, second} {
		acks.add(uint64(i + 1))
		if until != nil {
			acks.withhold(uint64(i+1), until)
		}
	}
	expect("only 4, up to 1")
	expect("")
	first.met = true
	expect("only 5, up to 2")
	second.met = true
	expect("up to 6")
	acks.add(7)
	acks.withhold(7, never{})
	acks.add(8)
	expect("only 8")
}

func TestWorkPerReportDoesNotGrowWithPartitions(t *testing.T) {
	const partitions = 6000
	var acks acknowledgments
	settled := new(countedCondition)
	for number := uint64(1); number <= partitions; number++ {
		acks.add(number)
		acks.withhold(number, settled)
		acks.take(nil)
	}
	if settled.calls > partitions {
		t.Errorf("%d reports looked at the state %d times", partitions, settled.calls)
	}
}
