package edition

// DiskLimitsLabel is the hidden node label of agents that enforce resources.disk. The limit changes no result, so it
// needs no new edition. Users cannot set a label that starts with an underscore.
const DiskLimitsLabel = "_disk_limits"

// ImagesLabel is the hidden node label of engines that run a step in the container image that it names.
const ImagesLabel = "_images"
