package cmdline

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/durationpb"
)

// aliasAnnotation is the key of the flag annotation that lists a flag's other names.
const aliasAnnotation = "weir_aliases"

// AliasFlag makes the flag called name available under other names too: on the command line, in the configuration file
// and as WEIR_* variables. Help lists the flag once and mentions the aliases. Call it after defining the flag.
func AliasFlag(flags *pflag.FlagSet, name string, aliases ...string) {
	flag := flags.Lookup(name)
	if flag.Annotations == nil {
		flag.Annotations = make(map[string][]string)
	}
	flag.Annotations[aliasAnnotation] = append(flag.Annotations[aliasAnnotation], aliases...)
	flag.Usage += fmt.Sprintf(" (alias: --%s)", strings.Join(aliases, ", --"))
	previous := flags.GetNormalizeFunc()
	flags.SetNormalizeFunc(func(set *pflag.FlagSet, typed string) pflag.NormalizedName {
		if slices.Contains(aliases, typed) {
			typed = name
		}
		return previous(set, typed)
	})
}

// FlagNames returns the name of a flag, followed by its aliases.
func FlagNames(flag *pflag.Flag) []string {
	return append([]string{flag.Name}, flag.Annotations[aliasAnnotation]...)
}

// Lifetime is the value of a flag such as 30d, 12h or never.
type Lifetime struct {
	time.Duration
	IsSet bool
}

// String implements pflag.Value.
func (l *Lifetime) String() string {
	switch {
	case !l.IsSet:
		return "90d"
	case l.Duration == 0:
		return "never"
	default:
		return l.Duration.String()
	}
}

// Set implements pflag.Value.
func (l *Lifetime) Set(text string) error {
	l.IsSet = true
	if text == "never" {
		l.Duration = 0
		return nil
	}
	var err error
	if days, ok := strings.CutSuffix(text, "d"); ok {
		var n int
		n, err = strconv.Atoi(days)
		l.Duration = time.Duration(n) * 24 * time.Hour
	} else {
		l.Duration, err = time.ParseDuration(text)
	}
	if err != nil || l.Duration <= 0 {
		return fmt.Errorf("must be a duration such as 30d or 12h, or never")
	}
	return nil
}

// Type implements pflag.Value.
func (*Lifetime) Type() string { return "time" }

// Proto returns the duration for a request, or nil if the flag was not set.
func (l *Lifetime) Proto() *durationpb.Duration {
	if !l.IsSet {
		return nil
	}
	return durationpb.New(l.Duration)
}

// AddParameterFlag defines the flag -p, which sets workflow inputs.
func AddParameterFlag(cmd *cobra.Command, parameters *[]string) {
	cmd.Flags().StringArrayVarP(parameters, "param", "p", nil, "workflow input as `name=value` (repeatable)")
}
