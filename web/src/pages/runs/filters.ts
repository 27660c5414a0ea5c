/** pushWorkflow is the name of the workflow by which weir.push imports a model. Its runs are not experiments. */
export const pushWorkflow = 'push'

export const ofWorkflow = (name: string) => `workflow = '${name.replaceAll("'", "''")}'`

export const notPushes = `workflow != '${pushWorkflow}'`

/** withoutPushes excludes pushes from the full list. A filter with a condition searches all runs. */
export const withoutPushes = (filter: string) => (/^\s*(order\s+by\s|$)/i.test(filter) ? `${notPushes} ${filter}`.trim() : filter)

export const runsPath = (filter: string) => `/runs?q=${encodeURIComponent(filter)}`
