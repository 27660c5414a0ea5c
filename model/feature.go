package model

import "fmt"

// FeaturesInput names the input of a served model that takes all numeric values of a record as one tensor. Each column
// that categories read is a separate input.
const FeaturesInput = "features"

// Feature is one element of the feature vector: (value - Offset) * Scale.
type Feature struct {
	Name   string  `json:"name"`
	Offset float32 `json:"offset,omitempty"`
	Scale  float32 `json:"scale"`
	// Constant means that the feature has been 0 in all training records so far, so its Scale is provisional (E13).
	Constant bool `json:"constant,omitempty"`
	// Clip is the range to which values are clamped. It is nil unless the data was split with normalize: robust.
	Clip *[2]float32 `json:"clip,omitempty"`
	// Missing is the value that is imputed for a missing one. If it is nil, the value is required, unless KeepMissing
	// is set.
	Missing *float32 `json:"missing,omitempty"`
	// KeepMissing passes a missing value to the model as NaN. It excludes Missing.
	KeepMissing bool `json:"keep_missing,omitempty"`
	// Indicator makes the feature 1 if the preceding feature's value is missing, and 0 otherwise. It reads no column.
	Indicator bool `json:"indicator,omitempty"`
	// Elapsed, if not empty, is a column of times that a category reads. The feature's value is then the seconds since
	// Origin, which is a Unix time; see Schema.SetElapsed.
	Elapsed string `json:"elapsed,omitempty"`
	Origin  int64  `json:"origin,omitempty"`
}

// Optional reports whether a record may lack the value.
func (f *Feature) Optional() bool { return f.Missing != nil || f.KeepMissing }

// Normalize clips and standardizes a value. NaN stays NaN.
func (f *Feature) Normalize(raw float32) float32 {
	if f.Clip != nil {
		raw = min(max(raw, f.Clip[0]), f.Clip[1])
	}
	return (raw - f.Offset) * f.Scale
}

// Numeric returns the features that read a numeric column, in the order in which Schema.Normalize expects their values.
func (s Schema) Numeric() []Feature {
	var numeric []Feature
	for _, f := range s.Features {
		if !f.Indicator && f.Elapsed == "" {
			numeric = append(numeric, f)
		}
	}
	return numeric
}

// Normalize writes the feature vectors of records to dst. Each record of raw starts with the values of the Numeric
// columns, where NaN means missing, and may have more values after them. dst may alias raw if their records have the
// same length. Data loading and serving both call it, which prevents training-serving skew. It leaves elapsed times to
// SetElapsed.
func (s Schema) Normalize(dst, raw []float32) {
	width := len(s.Features)
	if len(dst) == 0 {
		return
	}
	if width == 0 || len(dst)%width != 0 || len(raw)%(len(dst)/width) != 0 {
		panic(fmt.Sprintf("model: cannot normalize %d input values into %d output values for records with %d features", len(raw), len(dst), width))
	}
	rows := len(dst) / width
	stride, column := len(raw)/rows, -1
	for i := range s.Features {
		f := &s.Features[i]
		if f.Elapsed != "" {
			continue
		}
		if !f.Indicator {
			column++
		}
		if f.Indicator || f.Missing != nil {
			f.fill(dst[i:], width, raw[column:], stride, rows)
			continue
		}
		for row := range rows {
			dst[row*width+i] = f.Normalize(raw[row*stride+column])
		}
	}
}

// fill is Schema.Normalize for one feature that is imputed or is an indicator.
func (f *Feature) fill(dst []float32, width int, raw []float32, stride, rows int) {
	for row := range rows {
		value := raw[row*stride]
		missing := value != value
		switch {
		case f.Indicator && missing:
			value = 1
		case f.Indicator:
			value = 0
		case missing:
			value = f.Normalize(*f.Missing)
		default:
			value = f.Normalize(value)
		}
		dst[row*width] = value
	}
}

// Unscaled returns the schema without scaling, clipping, imputation and indicators. Its features are the numbers of the
// data, with NaN for a missing one, and a numeric label is in its own units. It accepts exactly the records that s
// accepts, so a required value stays required.
func (s Schema) Unscaled() Schema {
	var features []Feature
	for _, f := range s.Features {
		if !f.Indicator {
			features = append(features, Feature{Name: f.Name, Scale: 1, KeepMissing: f.Optional(), Elapsed: f.Elapsed, Origin: f.Origin})
		}
	}
	s.Features = features
	if s.Target != nil {
		s.Target = &Feature{Name: s.Target.Name, Scale: 1}
	}
	return s
}

// checkImputed returns an error if missing numbers would reach a model that cannot compute with them.
func (s Schema) checkImputed() error {
	for _, f := range s.Features {
		if f.KeepMissing {
			return fmt.Errorf("model: column %q has 'missing: keep', which only trees support; "+
				"set 'missing: mean' in the split step, which suits trees too", f.Name)
		}
	}
	return nil
}
