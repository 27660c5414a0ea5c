package edition

// NestedRecords makes a split keep the structure of lists and objects in a text column that it passes to a module.
// Earlier editions join a list of scalars with "|", and cannot read other nested values.
const NestedRecords Edition = 6
