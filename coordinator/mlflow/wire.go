package mlflow

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/oklog/ulid/v2"
)

// jsonInt is an int64 that clients may send as a JSON number or string.
type jsonInt int64

func (i *jsonInt) UnmarshalJSON(text []byte) error {
	s := strings.Trim(string(text), `"`)
	if s == "null" || s == "" {
		return nil
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		x, floatErr := strconv.ParseFloat(s, 64)
		if floatErr != nil || x != math.Trunc(x) || math.Abs(x) > 1<<62 {
			return fmt.Errorf("%.40s is not an integer", s)
		}
		n = int64(x)
	}
	*i = jsonInt(n)
	return nil
}

// jsonFloat is a float64 whose non-finite values are JSON strings.
type jsonFloat float64

func (x *jsonFloat) UnmarshalJSON(text []byte) error {
	s := strings.Trim(string(text), `"`)
	if s == "null" {
		return nil
	}
	f, err := strconv.ParseFloat(s, 64)
	if err != nil && !math.IsInf(f, 0) {
		return fmt.Errorf("%.40s is not a number", s)
	}
	*x = jsonFloat(f)
	return nil
}

func (x jsonFloat) MarshalJSON() ([]byte, error) {
	switch f := float64(x); {
	case math.IsNaN(f):
		return []byte(`"NaN"`), nil
	case math.IsInf(f, 1):
		return []byte(`"Infinity"`), nil
	case math.IsInf(f, -1):
		return []byte(`"-Infinity"`), nil
	default:
		return json.Marshal(f)
	}
}

// jsonBool is a bool that may be sent as a string, as in a query parameter.
type jsonBool bool

func (b *jsonBool) UnmarshalJSON(text []byte) error {
	*b = jsonBool(strings.EqualFold(strings.Trim(string(text), `"`), "true"))
	return nil
}

// pair is a key and value, such as a tag or a param.
type pair struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

// checkKey rejects an empty key. Other keys that MLflow rejects are accepted.
func checkKey(key string) error {
	if key == "" {
		return failf(codeInvalidValue, "key: must not be empty")
	}
	return nil
}

// ParseID converts an MLflow run id to a Weir run id. Any other string, such as a run number, is returned unchanged.
func ParseID(id string) string {
	raw, err := hex.DecodeString(id)
	if err != nil || len(raw) != len(ulid.ULID{}) {
		return id
	}
	return ulid.ULID(raw).String()
}

// paramToSetting converts a param value to a JSON setting. Numbers keep their original spelling.
func paramToSetting(value string) string {
	if value == "true" || value == "false" {
		return value
	}
	var n json.Number
	if json.Unmarshal([]byte(value), &n) == nil && n.String() == value {
		return value
	}
	text, _ := json.Marshal(value) // cannot fail for a string
	return string(text)
}

// settingToParam is the inverse of paramToSetting.
func settingToParam(value string) string {
	var text string
	if json.Unmarshal([]byte(value), &text) == nil && strings.HasPrefix(value, `"`) {
		return text
	}
	return value
}
