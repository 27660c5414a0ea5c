package edition

// SavedSettings makes a step that imports a saved model apply or refuse each setting in its files, such as truncate_dim of
// Sentence Transformers and the hyperparameters of a Lightning checkpoint. Earlier editions ignore those with a warning.
const SavedSettings Edition = 8
