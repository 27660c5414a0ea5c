package cli

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weir-ml/weir/internal/host/exitcode"
	"github.com/weir-ml/weir/internal/host/shell"
	"github.com/weir-ml/weir/internal/humanize"
)

// verbSynonyms maps the words that other tools use to the names of the subcommands that do the same here.
var verbSynonyms = map[string][]string{
	"list": {"ls"}, "get": {"show", "ls"}, "describe": {"show"}, "info": {"show"}, "inspect": {"show"}, "status": {"show", "ls"},
	"show": {"inspect", "print"}, "delete": {"rm"}, "remove": {"rm"}, "revoke": {"rm"}, "create": {"add", "set"},
	"add": {"create", "set", "push", "token"}, "new": {"add", "create"}, "register": {"add", "push"}, "update": {"set"},
	"stop": {"cancel", "pause", "rm"}, "kill": {"cancel"}, "abort": {"cancel"}, "restart": {"retry"}, "resume": {"retry"},
	"rerun": {"retry", "reproduce"},
	"tail":  {"logs"}, "wait": {"watch"}, "follow": {"watch"}, "diff": {"compare"}, "download": {"pull", "fetch"},
	"upload": {"push", "add"}, "import": {"push", "add"}, "export": {"pull"}, "undo": {"rollback"}, "revert": {"rollback"},
	"cordon": {"drain"}, "uncordon": {"undrain"}, "join": {"token"},
}

// commandSynonyms maps command lines that users try to the commands that they most likely mean.
var commandSynonyms = map[string][]string{
	"status": {"run show", "top"}, "ls": {"run ls"}, "list": {"run ls"}, "jobs": {"run ls", "squeue"}, "job": {"run", "sbatch"},
	"train": {"submit", "init"}, "apply": {"submit"}, "tune": {"submit"}, "sweep": {"submit"}, "workflow": {"submit", "validate"},
	"start": {"dev", "submit"}, "up": {"dev"}, "cluster": {"dev", "node ls", "doctor"}, "check": {"validate", "doctor"},
	"lint": {"validate"}, "ui": {"console"}, "dashboard": {"console"}, "infer": {"predict"}, "dataset": {"data"},
	"datasets": {"data"}, "registry": {"model"}, "experiments": {"run ls"}, "user": {"team", "token"}, "users": {"team", "token"},
	"rollout": {"deploy", "deployment"}, "canary": {"deploy"}, "undeploy": {"deployment rm"}, "context": {"login"},
	"run submit": {"submit"}, "run start": {"submit"}, "run create": {"submit"}, "deployment create": {"deploy"},
	"deployment add": {"deploy"}, "model serve": {"deploy"}, "team create": {"team add"},
}

// flagSynonyms maps names that users try to the flags that they mean.
var flagSynonyms = map[string]string{
	"like": "from-run", "for": "user", "person": "user", "right": "role", "end": "revoke", "first": "offset",
	"handover": "grace-period", "engine-program": "engine-binary",
}

// flagMeantBy returns the flag of cmd for which name is a synonym, or "".
func flagMeantBy(cmd *cobra.Command, name string) string {
	if flags := cmd.Flags(); flags.Lookup(name) == nil && flags.Lookup(flagSynonyms[name]) != nil {
		return flagSynonyms[name]
	}
	return ""
}

// maxSuggestions keeps a verb that many commands share, such as rm, from filling the screen.
const maxSuggestions = 4

// suggestCommands returns the command lines, without "weir", that a user may have meant by typing word after parent.
func suggestCommands(parent *cobra.Command, word string) []string {
	if synonyms := commandSynonyms[strings.TrimSpace(commandName(parent)+" "+word)]; synonyms != nil {
		return synonyms
	}
	if slices.Contains([]string{".yaml", ".yml", ".py"}, filepath.Ext(word)) && (!parent.HasParent() || parent.Name() == "run") {
		return []string{"submit " + shell.Quote(word)}
	}
	all := visibleCommands(parent.Root())
	siblings := slices.DeleteFunc(slices.Clone(all), func(c *cobra.Command) bool { return c.Parent() != parent })
	for _, verb := range verbSynonyms[word] {
		if found := commandsNamed(siblings, verb); found != nil {
			return found
		}
	}
	// Below the top level, suggest a command from another group only if it is the only match. A verb that several groups
	// share does not indicate which one was meant.
	if found := commandsNamed(all, word); len(found) == 1 || (found != nil && !parent.HasParent()) {
		return found
	}
	if found := commandsNamed(siblings, closestCommand(siblings, word)); found != nil || parent.HasParent() {
		return found
	}
	for _, verb := range verbSynonyms[word] {
		if found := commandsNamed(all, verb); found != nil {
			return found
		}
	}
	return commandsNamed(all, closestCommand(all, word))
}

// visibleCommands returns the commands below cmd that help lists, parents first.
func visibleCommands(cmd *cobra.Command) (list []*cobra.Command) {
	for _, child := range cmd.Commands() {
		if child.IsAvailableCommand() {
			list = append(append(list, child), visibleCommands(child)...)
		}
	}
	return list
}

// commandsNamed returns the paths of the commands with a name. The subcommands of 'weir run' come first.
func commandsNamed(commands []*cobra.Command, name string) (paths []string) {
	for _, c := range commands {
		switch {
		case c.Name() != name:
		case c.Parent().Name() == "run":
			paths = slices.Insert(paths, 0, commandName(c))
		default:
			paths = append(paths, commandName(c))
		}
	}
	return paths[:min(len(paths), maxSuggestions)]
}

// closestCommand returns the command name that the given word misspells or abbreviates, or "".
func closestCommand(commands []*cobra.Command, word string) string {
	var names []string
	for _, c := range commands {
		names = append(names, c.Name())
	}
	if best := humanize.Closest(word, names); best != "" {
		return best
	}
	if i := slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, word) }); i >= 0 && len(word) > 2 {
		return names[i]
	}
	return ""
}

// argumentError explains arguments that cmd rejected with err.
func argumentError(cmd *cobra.Command, args []string, err error) error {
	if !cmd.HasSubCommands() || len(args) == 0 {
		return exitcode.Usagef("%w\nusage: %s\nsee '%s --help'", err, cmd.UseLine(), cmd.CommandPath())
	}
	hint := ""
	if found := suggestCommands(cmd, args[0]); len(found) > 0 {
		prefix := "'" + cmd.Root().Name() + " "
		hint = "; did you mean " + prefix + strings.Join(found, "' or "+prefix) + "'?"
	}
	return exitcode.Usagef("unknown command %q for %q%s\nsee '%[2]s --help'", args[0], cmd.CommandPath(), hint)
}

// flagError explains a flag that cmd could not parse.
func flagError(cmd *cobra.Command, err error) error {
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
		if argsErr := cmd.ValidateArgs(args); argsErr != nil { // The flag belongs to a mistyped subcommand.
			return argsErr
		}
	}
	hint := ""
	if unknown := new(pflag.NotExistError); errors.As(err, &unknown) && unknown.GetSpecifiedShortnames() == "" {
		var names []string
		cmd.Flags().VisitAll(func(flag *pflag.Flag) {
			if !flag.Hidden {
				names = append(names, flag.Name)
			}
		})
		typed := unknown.GetSpecifiedName()
		if best := cmp.Or(flagMeantBy(cmd, typed), humanize.Closest(typed, names)); best != "" {
			hint = fmt.Sprintf("; did you mean --%s?", best)
		}
	}
	return exitcode.Usagef("%w%s\nsee '%s --help'", err, hint, cmd.CommandPath())
}
