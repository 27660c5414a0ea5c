package operator

import (
	"fmt"
	"strings"

	"github.com/weir-ml/weir/workflow/wording"
)

// Field describes a setting for documentation.
type Field struct {
	// Name is the setting's path, such as "optimizer.rate" or "layers[].units".
	Name string
	// Value describes the valid values, with choices in backquotes.
	Value, Default, Doc string
}

// Fields returns the settings of an object, each followed by its nested settings.
func (t Type) Fields() []Field { return t.fields("") }

func (t Type) fields(prefix string) (fields []Field) {
	for _, setting := range t.Settings {
		defaultValue := ""
		switch {
		case setting.Required:
			defaultValue = "required"
		case setting.Default != nil && setting.Type.Kind == Size:
			defaultValue = fmt.Sprintf("%dMiB", setting.Default.(int64)>>20)
		case setting.Default != nil && setting.Type.Kind != Object:
			defaultValue = fmt.Sprint(setting.Default)
		}
		fields = append(fields, Field{prefix + setting.PreferredName(), describeType(setting.Type), defaultValue, setting.fullDoc()})
		switch inner := setting.Type; {
		case inner.Kind == Object:
			fields = append(fields, inner.fields(prefix+setting.Name+".")...)
		case inner.Kind == List && inner.Items.Kind == Object:
			fields = append(fields, inner.Items.fields(prefix+setting.Name+"[].")...)
		}
	}
	return fields
}

// fullDoc returns the description of a setting, followed by its other name if it has two.
func (s Setting) fullDoc() string {
	if s.Alias == "" {
		return s.Doc
	}
	return s.Doc + " Also accepted as " + s.Name + "."
}

func describeType(t Type) string {
	switch {
	case t.Kind == Any:
		return ""
	case t.Or != nil:
		return describeType(Type{Kind: t.Kind, Choices: t.Choices}) + ", or " + describeType(*t.Or)
	case len(t.Choices) > 0:
		return "`" + strings.Join(t.Choices, "` `") + "`"
	case t.Kind == List || t.Kind == Map:
		if t.Items.Kind == Object || t.Items.Kind == JSON {
			return string(t.Kind)
		}
		if t.All != "" {
			return fmt.Sprintf("%s, or %s of %ss", t.Items.Kind, t.Kind, t.Items.Kind)
		}
		return fmt.Sprintf("%s of %ss", t.Kind, t.Items.Kind)
	case t.Form != "":
		return wording.Display(t.Form)
	case t.Kind == Duration && t.Range.HasHigh:
		return "duration, " + describeDurations(t.Range)
	case t.Kind == Share:
		return "boolean, or number " + t.Range.String()
	case t.Range != Range{} && t.Kind != Size && t.Kind != Duration:
		return fmt.Sprintf("%s %s", t.Kind, t.Range)
	}
	return string(t.Kind)
}
