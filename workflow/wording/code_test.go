package wording

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	weirv1 "github.com/weir-ml/weir/api/weir/v1"
)

// argumentsFor returns random arguments for the verbs of a code.
func argumentsFor(c *Code, r *rand.Rand) (args []any) {
	choices := map[string][]any{
		"%d": {0, 1, 12}, "%s": {"train", "n-1.5"}, "%c": {"idle for 5m"}, "%e": {"WAITING", "RUNNING", "CANCELLED"},
		"%v": {"text", "try 1 of 2 failed: ä"}, "%r": {"", "it needs step a, which failed\nb"}, "%o": {"", "try 1 of 2 failed: x"},
	}
	for _, verb := range verbPattern.FindAllString(c.stored, -1) {
		args = append(args, choices[verb][r.IntN(len(choices[verb]))])
	}
	return args
}

// A cluster shows the same text and takes the same decisions, whether it stored a phrase as a code or as a sentence.
func TestCodesAndSentencesAgree(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, c := range codes {
		for range 20 {
			args := argumentsFor(c, r)
			coded, plain := Coded(c, args...), Plain(c, args...)
			if got := Sentence(coded); got != plain {
				t.Fatalf("%s: Sentence = %q, want %q", c.name, got, plain)
			}
			if Display(coded) != Display(plain) {
				t.Fatalf("%s is displayed as %q, but its sentence as %q", c.name, Display(coded), Display(plain))
			}
			if want := formatAll(args); !c.In(plain) || !slices.Equal(c.Find(coded), want) || !slices.Equal(c.Find(plain), want) {
				t.Fatalf("%s: Find = %q and %q, want %q", c.name, c.Find(coded), c.Find(plain), want)
			}
		}
	}
}

// The names and stored wordings are part of the log format. Only additions to the file are compatible.
func TestCodesAreStable(t *testing.T) {
	recorded, err := os.ReadFile("testdata/codes.txt")
	if err != nil {
		t.Fatal(err)
	}
	var current strings.Builder
	for _, c := range codes {
		fmt.Fprintf(&current, "%s %q\n", c.name, c.stored)
	}
	if current.String() != string(recorded) || len(codes) != len(codeByName) {
		t.Errorf("the codes differ from testdata/codes.txt, or a name is used twice:\n%s", &current)
	}
}

func TestStepChange(t *testing.T) {
	event := func(message string) *weirv1.Event {
		return &weirv1.Event{Kind: weirv1.EventKind_EVENT_KIND_STEP, Step: "train", Message: message}
	}
	for _, w := range []Writer{Coded, Plain} {
		for state := weirv1.StepState_STEP_STATE_WAITING; state <= weirv1.StepState_STEP_STATE_CANCELLED; state++ {
			for _, reason := range []string{"", "command 0 on vm exited with code 1: no\nmore"} {
				message := w.Step(&weirv1.Step{Name: "train", State: state, Reason: reason})
				if got, gotReason, ok := StepChange(event(message)); !ok || got != state || gotReason != reason {
					t.Errorf("%q parses as %v with reason %q", message, got, gotReason)
				}
			}
		}
		for _, message := range []string{w(NextRound, "train", 3, 9, "a third"), w(ChildState, "train", 2, "FAILED"), w(CheckpointSkip, "train", 1)} {
			if _, _, ok := StepChange(event(message)); ok {
				t.Errorf("%q parses as a step state", message)
			}
		}
	}
}

// Any text is safe to decode, and survives as the output of a program, even if it looks like a coded phrase.
func FuzzCodes(f *testing.F) {
	for _, text := range []string{"", marker, marker + "reason", marker + "reason 9:x", marker + "by -1:", Coded(Promoted, "x") + "y", Coded(Ended)} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		Display(text)
		if got, want := Display(Coded(Exited, 1, "x"+text)+Coded(Reassigned)), "exited with code 1: x"+text+"; its work was reassigned"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
