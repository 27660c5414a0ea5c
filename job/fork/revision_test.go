package fork

import (
	"fmt"
	"strings"
	"testing"
)

func TestCheckRevision(t *testing.T) {
	const before = `{"command":["train"]}`
	for name, c := range map[string]struct {
		settings Settings
		want     string
	}{
		"no change":   {Settings{After: before}, "false <nil>"},
		"code":        {Settings{After: before, HasNewCode: true}, "true <nil>"},
		"an argument": {Settings{After: `{"command":["train","5"]}`}, "true <nil>"},
		"the size":    {Settings{After: `{"command":["train"],"processes":2}`}, "changing 'processes'"},
	} {
		c.settings.Before = before
		if got := fmt.Sprintln(checkRevision(c.settings)); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestWithArguments(t *testing.T) {
	for command, want := range map[string]string{
		`["python3","train.py","config.py"]`:                          `["python3","train.py","$${x}"]`,
		`["python3","-m","weir","--repository","-m","lab.train","3"]`: `["python3","-m","weir","--repository","-m","lab.train","$${x}"]`,
		`["python3","-m","torch.distributed.run","train.py"]`:         `["python3","-m","torch.distributed.run","train.py","$${x}"]`,
		`["sh","-c","python3 train.py"]`:                              "",
	} {
		if got, err := WithArguments(`{"command":`+command+`}`, []string{"${x}"}); got != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %s, %v; want %s", command, got, err, want)
		}
	}
}
