package edition

// NestedRecords makes a split pass a text column that holds lists or objects to a module as such. Before, a list of
// scalars was joined with "|", and any other nested value could not be read.
const NestedRecords Edition = 6
