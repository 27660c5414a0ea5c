package edition

// RowLayers lets an export store its rows on several layers of earlier versions (model format 17). Earlier editions store at
// most one difference from a base, because their cluster may have nodes that read no other.
const RowLayers Edition = 9

// SharedExport lets several workers write the row files of an export.
const SharedExport Edition = 9
