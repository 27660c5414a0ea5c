package proposal

import (
	"github.com/weir-ml/weir/dataloader"
	"github.com/weir-ml/weir/internal/text/lazyregexp"
)

// The parts of the names of id columns. RecBole appends the type of a column to its name, as in user_id:token.
const (
	userNouns = "user|customer|member|visitor|reviewer|listener|account"
	itemNouns = "item|product|movie|book|song|track|article|video|game|business|recipe|anime"
	// otherNouns name an id only before a suffix, as in sessionid. Other words that end in id, such as paid, are not ids.
	otherNouns = "ad|adgroup|advertiser|app|artist|author|brand|campaign|category|client|creative|device|merchant|query|seller|session|shop|site|store"
	idSuffix   = "[_. -]?(id|idx|key|code|no|nr)"
)

var (
	userName = lazyregexp.New(`(?i)^(` + userNouns + `)(` + idSuffix + `)?(:token)?$|^uid$`)
	itemName = lazyregexp.New(`(?i)^(` + itemNouns + `)(` + idSuffix + `)?(:token)?$|^(iid|sku|isbn|(parent_)?asin)$`)
	// otherIDName matches the remaining names of ids. The last three alternatives are the names of pandas row indexes.
	otherIDName = lazyregexp.New(`(^|[_. -])(?i:id|uid|uuid|guid)$|[a-z](ID|Id)$|:token$|(?i:(` + userNouns + `|` + itemNouns + `|` + otherNouns + `)id)$|` +
		`^$|^Unnamed: 0$|^__index_level_[0-9]+__$`)
	// stampName matches the names of Unix times.
	stampName = lazyregexp.New(`(?i)time|stamp|epoch|(^|[_. -])(date|ts|t|at)($|[_. -])`)
)

// isUserOrItem reports whether a column identifies the users or the items of a recommender.
func isUserOrItem(name string) bool {
	return userName().MatchString(name) || itemName().MatchString(name)
}

// isID reports whether the values of a column identify things instead of measuring them. If its name does not
// show that, the model comparison may still find it; see Leaderboard.Recoded.
func isID(c dataloader.Column) bool {
	return isUserOrItem(c.Name) || otherIDName().MatchString(c.Name)
}

// hasStamps reports whether a column holds Unix times. Ids may be in the same range.
func hasStamps(c dataloader.Column) bool {
	return c.Stamps && (!isID(c) || c.Type != dataloader.TypeInteger || stampName().MatchString(c.Name))
}
