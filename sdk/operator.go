package sdk

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"unicode"
)

// Operator defines a workflow operator from a function. In and Out are structs whose fields are tables or any
// JSON-encodable type. A workflow runs it as a command:
//
//	clean:
//	  operator: command
//	  with:
//	    command: [./program, clean, "raw=${inputs.raw}", share=0.2]
//	    files: {table: table.parquet}
//
// Arguments set input fields by their snake_case names: raw sets Raw, and max_age sets MaxAge. Other fields keep their
// values from defaults. Each output table is written to NAME.parquet, which the step lists under files. All other
// output fields become step outputs.
func Operator[In, Out any](name string, f func(ctx context.Context, in In) (Out, error), defaults In) Part {
	describe := func() string { return describeOperator(name, reflect.TypeFor[In](), reflect.TypeFor[Out]()) }
	return Part{name: name, kind: "an operator", describe: describe, run: func(ctx context.Context, arguments []string) error {
		in := defaults
		if err := parseInputs(reflect.ValueOf(&in).Elem(), arguments); err != nil {
			return err
		}
		out, err := f(ctx, in)
		if err != nil {
			return err
		}
		return writeOutputs(reflect.ValueOf(out))
	}}
}

// fieldName returns the field's JSON tag name, or else its name in snake_case.
func fieldName(f reflect.StructField) string {
	if tag, _, _ := strings.Cut(f.Tag.Get("json"), ","); tag != "" {
		return tag
	}
	var name strings.Builder
	letters := []rune(f.Name)
	for i, r := range letters {
		startsWord := i > 0 && unicode.IsUpper(r) && (unicode.IsLower(letters[i-1]) || (i+1 < len(letters) && unicode.IsLower(letters[i+1])))
		if startsWord {
			name.WriteByte('_')
		}
		name.WriteRune(unicode.ToLower(r))
	}
	return name.String()
}

var tableType = reflect.TypeFor[*Table]()

// parseInputs sets the fields of a struct from arguments such as share=0.2.
func parseInputs(in reflect.Value, arguments []string) error {
	var unset []string // the names of the fields that no argument has set yet
	fields := make(map[string]reflect.Value)
	for i := range in.NumField() {
		if field := in.Type().Field(i); field.IsExported() {
			unset = append(unset, fieldName(field))
			fields[fieldName(field)] = in.Field(i)
		}
	}
	all := slices.Clone(unset)
	for _, argument := range arguments {
		name, text, _ := strings.Cut(argument, "=")
		field, known := fields[name]
		if !known {
			return fmt.Errorf("unknown input %q (available: %s)", name, strings.Join(all, ", "))
		}
		if err := setField(field, text); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		unset = slices.DeleteFunc(unset, func(n string) bool { return n == name })
	}
	for _, name := range unset {
		if field := fields[name]; field.Type() == tableType && field.IsNil() {
			return fmt.Errorf("input %s is missing; add %s=FILE", name, name)
		}
	}
	return nil
}

func setField(field reflect.Value, text string) error {
	if field.Type() == tableType {
		t, err := ReadTable(text)
		field.Set(reflect.ValueOf(t))
		return err
	}
	if field.Kind() == reflect.String {
		field.SetString(text)
		return nil
	}
	if err := json.Unmarshal([]byte(text), field.Addr().Interface()); err != nil {
		return fmt.Errorf("%q is not a valid %s", text, kindOf(field.Type()))
	}
	return nil
}

func kindOf(t reflect.Type) string {
	switch t.Kind() {
	case reflect.Float32, reflect.Float64:
		return "number"
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64, reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return "integer"
	case reflect.Bool:
		return "boolean"
	case reflect.String:
		return "string"
	case reflect.Pointer:
		if t == tableType {
			return "table"
		}
	}
	return "JSON value of this type"
}

// tableExtension is the file extension of output tables.
const tableExtension = ".parquet"

// writeOutputs publishes the fields of a struct as the step's files and outputs.
func writeOutputs(out reflect.Value) error {
	values := make(map[string]any)
	for i := range out.NumField() {
		field := out.Type().Field(i)
		if !field.IsExported() {
			continue
		}
		name := fieldName(field)
		if field.Type != tableType {
			values[name] = out.Field(i).Interface()
			continue
		}
		t := out.Field(i).Interface().(*Table)
		if t == nil {
			return fmt.Errorf("the operator did not produce the table %s", name)
		}
		if err := t.Write(name + tableExtension); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	content, err := json.Marshal(values)
	if err != nil {
		return fmt.Errorf("outputs: %w", err)
	}
	path := os.Getenv("WEIR_OUTPUTS")
	if path == "" { // run outside a workflow
		_, err := fmt.Println(string(content))
		return err
	}
	return os.WriteFile(path, content, 0o600)
}

// describeOperator returns an example workflow step for an operator.
func describeOperator(name string, in, out reflect.Type) string {
	command, files := []string{"./" + programName(), name}, []string{}
	for i := range in.NumField() {
		if f := in.Field(i); f.IsExported() {
			command = append(command, fmt.Sprintf("\"%s=${…}\"", fieldName(f)))
		}
	}
	for i := range out.NumField() {
		if f := out.Field(i); f.IsExported() && f.Type == tableType {
			files = append(files, fieldName(f)+": "+fieldName(f)+tableExtension)
		}
	}
	step := fmt.Sprintf("  %s:\n    operator: command\n    with:\n      command: [%s]\n", name, strings.Join(command, ", "))
	if len(files) > 0 {
		step += fmt.Sprintf("      files: {%s}\n", strings.Join(files, ", "))
	}
	return step
}
