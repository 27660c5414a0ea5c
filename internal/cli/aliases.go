package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

// aliasAnnotation is the key of the flag annotation that lists a flag's other names.
const aliasAnnotation = "weir_aliases"

// aliasFlag makes the flag called name available under other names too: on the command line, in the configuration file
// and as WEIR_* variables. Help lists the flag once and mentions the aliases. Call it after defining the flag.
func aliasFlag(flags *pflag.FlagSet, name string, aliases ...string) {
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

// flagNames returns the name of a flag, followed by its aliases.
func flagNames(flag *pflag.Flag) []string {
	return append([]string{flag.Name}, flag.Annotations[aliasAnnotation]...)
}
