package edition

// DiskLimitsLabel is the hidden node label of agents that enforce resources.disk. The limit changes no result, so it
// needs no new edition. Users cannot set a label that starts with an underscore.
const DiskLimitsLabel = "_disk_limits"

// ImagesLabel is the hidden node label of engines that run a step in the container image that it names.
const ImagesLabel = "_images"

// ServeURLLabel is the hidden node label with the URL at which clients reach the node's gateway. Coordinators of every
// release store labels, so the URL is known whichever of them the node registered with.
const ServeURLLabel = "_serve_url"

// StopsServingLabel is the hidden node label of agents whose serving processes exit with them, as in a container.
const StopsServingLabel = "_stops_serving"

// UnisolatedLabel is the hidden node label of agents that cannot keep user code from the store's credentials.
const UnisolatedLabel = "_unisolated"
