package forest

// Imported is the content of another library's model file.
type Imported struct {
	Forest
	// IsClassifier reports whether the predictions are the probabilities of classes.
	IsClassifier bool
	// MayBeSparse reports whether the model may have been trained on a sparse matrix in which zero meant missing, and
	// would then predict differently. The file does not record this.
	MayBeSparse bool
	// Notes describe behavior that the model's owner may not expect.
	Notes []string
	// UnknownKeys lists the keys of the file that the loader does not know, and that may affect the library's predictions.
	UnknownKeys []string
}

// NumClasses returns the number of classes, or 0 for a model that predicts numbers.
func (m *Imported) NumClasses() int {
	if !m.IsClassifier {
		return 0
	}
	return max(m.Outputs(), 2)
}
