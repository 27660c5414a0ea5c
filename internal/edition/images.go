package edition

// PinnedImages is a rule of edition 9. A built-in step that runs in an image is cached only if a digest names the image.
const PinnedImages Edition = 9
