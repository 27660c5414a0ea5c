/** Describes the inputs of a schedule whose files are not read again. */
export const describeFixed = (inputs: string[]) =>
  `Fixed inputs: ${inputs.join(', ')}. Every run gets the files from when the schedule was added.`
