package edition

// ListNotations makes each() read lists in brackets, such as [3, 17] and {3,17}, and typed lists whatever its separator.
// A split fails if the lists of a column have another separator. Earlier editions split only at the separator, and keep
// brackets and quotes in the values.
const ListNotations Edition = 9
