package proposal

import (
	"strings"
	"testing"

	"github.com/weir-ml/weir/model/boost"
)

func TestAWinMustExceedChance(t *testing.T) {
	for name, c := range map[string]struct {
		board  Leaderboard
		models int
		loss   float64 // The constant's is 1.
		clear  bool
	}{
		"many records":         {Leaderboard{Metric: "log_loss", Records: 4000}, 3, 0.99, true},
		"few records":          {Leaderboard{Metric: "log_loss", Records: 350}, 3, 0.99, false},
		"a single candidate":   {Leaderboard{Metric: "log_loss", Records: 350}, 1, 0.99, true},
		"few groups":           {Leaderboard{Metric: "log_loss", Records: 4000, Effective: 50}, 3, 0.99, false},
		"a negligible gain":    {Leaderboard{Metric: "log_loss", Records: 100_000}, 3, 0.999, false},
		"a lucky regression":   {Leaderboard{Metric: "rmse", Records: 400}, 3, 0.993, false},
		"a perfect regression": {Leaderboard{Metric: "rmse", Records: 10}, 3, 0, true},
	} {
		label := binaryLabel(500, 500)
		if c.board.Metric == "rmse" {
			label = numberColumn("y", 0)
		}
		p, _ := propose(t, table(1000, numberColumn("x", 0), label))
		for range c.models {
			c.board.Entries = append(c.board.Entries, Entry{Model: "network", Loss: c.loss, Training: new(p.Training)})
		}
		c.board.Entries = append(c.board.Entries, Entry{Model: "constant", Loss: 1})
		p.Adopt(c.board)
		text, err := p.WorkflowFor(Overrides{Name: "orders"})
		if err != nil {
			t.Fatal(err)
		}
		isStrict := strings.Contains(text, "when: steps.evaluate."+c.board.Metric+" < steps.evaluate.baseline ")
		if isStrict == c.clear || strings.Contains(text, "no model was clearly better") == c.clear {
			t.Errorf("%s: want a clear win: %t, got\n%s", name, c.clear, text)
		}
	}
}

func TestAConsistentGainIsClearOnFewGroups(t *testing.T) {
	for score, want := range map[float64]bool{0: false, 2: false, 5: true} {
		winner := Entry{Loss: 0.63, GroupScore: score, Training: new(Training)}
		board := Leaderboard{Metric: "log_loss", Records: 1200, Effective: 24, Entries: []Entry{winner}}
		if got := board.isClearWin(winner, 0.69); got != want {
			t.Errorf("%v standard errors are a clear win: %t", score, got)
		}
	}
}

func TestForecastPrefersTreesUnlessClearlyWorse(t *testing.T) {
	for _, c := range []struct {
		isForward bool
		linear    float64 // The loss of the trees is 1.
		want      string
	}{{true, 0.97, "trees"}, {true, 0.9, "linear"}, {false, 0.97, "linear"}} {
		board := Leaderboard{IsForward: c.isForward, Entries: []Entry{
			{Model: "linear", Loss: c.linear, Training: new(Training)}, {Model: "trees", Loss: 1, Training: &Training{Trees: new(boost.Params)}},
		}}
		if got := board.Entries[board.winner()].Model; got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestOnlyADeployedBuiltInModelIsRefitted(t *testing.T) {
	for want, cases := range map[bool][]Overrides{true: {{}, {Deploy: new("live")}}, false: {{Deploy: new("")}, {Class: "net:Net"}}} {
		for _, o := range cases {
			p, _ := propose(t, table(1000, numberColumn("x", 0), binaryLabel(500, 500)))
			o.Name = "orders"
			if text, err := p.WorkflowFor(o); err != nil || strings.Contains(text, `{model: "${steps.refit.model}"`) != want {
				t.Errorf("%+v: %v\n%s", o, err, text)
			}
		}
	}
}
