package format

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-ml/weir/slurm"
)

// AssociationOptions are the options of sacctmgr.
var AssociationOptions = slurm.Options{
	{Long: "noheader", Short: 'n', Help: "omit the header"},
	{Long: "parsable", Short: 'p', Help: "end every field with |"},
	{Long: "parsable2", Short: 'P', Help: "separate fields with |"},
	{Long: "associations", Short: 's'}, // The output always has one row per association.
	{Long: "readonly", Short: 'r'},
	{Long: "quiet", Short: 'Q'},
}

// association permits a user to submit jobs for a team.
type association struct{ user, team, defaultTeam string }

var associationFields = sheet[association]{
	{"Account", 10, func(a association) string { return a.team }},
	{"Cluster", 10, func(association) string { return slurm.ClusterName }},
	{"DefaultAccount", 10, func(a association) string { return a.defaultTeam }},
	{"Partition", 10, func(association) string { return "" }},
	{"QOS", 20, func(association) string { return "high,low,normal" }},
	{"User", 10, func(a association) string { return a.user }},
}

// Associations implements the only sacctmgr query that tools need: it lists the accounts to which the caller may
// submit. The first team is the default.
func Associations(line slurm.Line, teams []string, view View) (string, error) {
	if len(line.Args) < 2 || slurm.Keyword(line.Args[0], "list", "show") == "" || slurm.Keyword(line.Args[1], "users", "associations", "accounts") == "" {
		return "", errors.New("this command can only list your accounts, as in 'sacctmgr show user'; " +
			"manage teams with 'weir team' and their limits with 'weir queue'")
	}
	nameKey, format := "user", ""
	if slurm.Keyword(line.Args[1], "users", "associations") == "" {
		nameKey = "account"
	}
	var accounts []string
	for _, word := range line.Args[2:] {
		key, value, hasValue := strings.Cut(word, "=")
		if !hasValue && slurm.Keyword(word, "where", "withassoc") != "" {
			continue
		}
		if !hasValue {
			key, value = "name", word
		}
		if slurm.Keyword(key, "names") != "" {
			key = nameKey
		}
		switch slurm.Keyword(key, "format", "users", "accounts") {
		case "format":
			format = value
		case "accounts":
			accounts = strings.Split(value, ",")
		case "users":
			if value != view.Me && value != view.Login {
				return "", fmt.Errorf("only your own accounts can be listed; 'weir team ls' shows the teams of %s", value)
			}
		default:
			return "", fmt.Errorf("unknown condition: %s", word)
		}
	}
	columns, err := associationFields.selectColumns(cmp.Or(format, "Cluster,Account,User,Partition,QOS"))
	if err != nil {
		return "", err
	}
	var rows []association
	for _, team := range slices.Compact(slices.Sorted(slices.Values(teams))) {
		if team != "" && matchesAny(accounts, team) {
			rows = append(rows, association{view.Me, team, teams[0]})
		}
	}
	return columns.print(line, rows), nil
}
