import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import { expect, test, weir } from './harness'

const workflow = `apiVersion: weir/v1
kind: Workflow
name: fruit
inputs:
  data: {type: file, default: fruit.csv}
  epochs: {type: integer, default: 4}
steps:
  split: {operator: split, with: {data: "\${inputs.data}", label: kind, categories: [colour]}}
  train:
    operator: train
    with: {data: "\${steps.split.train}", model: {layers: []}, optimizer: {name: adam, rate: 0.05}, epochs: "\${inputs.epochs}", batch: 32}
  evaluate: {operator: evaluate, with: {data: "\${steps.split.test}", model: "\${steps.train.model}"}}
  export: {operator: export, with: {model: "\${steps.train.model}", name: fruit}}
`

/** table returns a CSV dataset in which weight and color determine the kind of fruit. */
function table(): string {
  const lines = ['weight,colour,kind']
  for (let i = 0; i < 600; i++) lines.push(i % 2 ? `${140 + (i % 60)},${i % 3 ? 'red' : 'green'},apple` : `${20 + (i % 40)},violet,plum`)
  return lines.join('\n')
}

/** write writes a temporary file and returns its path. */
function write(name: string, text: string): string {
  const path = test.info().outputPath(name)
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, text)
  return path
}

test.describe.configure({ mode: 'serial' })

test('the model page predicts an example record and sets an alias', async ({ page, checkPage }) => {
  write('fruit.csv', table())
  const file = write('fruit.yaml', workflow)
  await weir('submit', file, '--watch')
  await weir('submit', file, '-p', 'epochs=5', '--watch')
  await page.goto('/models')
  await expect(page.getByRole('row', { name: /fruit/ })).toBeVisible()
  await checkPage('models')
  await page.getByRole('row', { name: /fruit/ }).click()
  await expect(page.getByText('This example is a record that was not used for training.')).toBeVisible()
  await page.getByRole('button', { name: 'Predict', exact: true }).click()
  await expect(page.getByText(/Predicted kind: .* \(matches the label\)/)).toBeVisible()
  await page.getByLabel('colour').fill('black')
  await page.getByRole('button', { name: 'Predict', exact: true }).click()
  await expect(page.getByText('not seen in training: “colour”')).toBeVisible()
  await page.getByRole('button', { name: 'Add alias' }).click()
  await page.getByLabel('Alias', { exact: true }).fill('best')
  await page.getByRole('button', { name: 'Set alias' }).click()
  await expect(page.getByRole('row', { name: /best/ })).toBeVisible()
  await checkPage('model')
})

test('the report of a version is compared with another, and leads to its evaluate step', async ({ page, checkPage }) => {
  await page.goto('/models/fruit')
  const report = page.getByRole('region', { name: 'Evaluation' })
  const accuracy = report.getByRole('table', { name: 'Metrics' }).getByRole('row', { name: /^Accuracy/ })
  await expect(accuracy).toHaveText(/^Accuracy1\.00000\.\d{4}\+0\.\d{4} better$/)
  await expect(report.getByRole('table', { name: 'Confusion matrix' }).getByRole('row', { name: /^apple \d+ 0$/ })).toBeVisible()
  await expect(report.getByLabel('Permutation importance')).toContainText('weight')

  await report.getByLabel('Compare with').selectOption('fruit@1')
  await expect(report.getByRole('table', { name: /^Confusion matrix of version/ })).toHaveCount(2)
  await expect(report.getByText('not comparable')).toHaveCount(0)
  const roc = report.getByRole('slider', { name: /^ROC/ })
  await roc.press('End')
  await expect(roc).toHaveAttribute('aria-valuetext', /^version 2 1\.00 at false positive rate 1,.* version 1 1\.00 at/)
  await checkPage('model-compare')

  await report.getByRole('link', { name: /^run/ }).first().click()
  await expect(page.getByRole('tabpanel', { name: 'Metrics' }).getByRole('table', { name: 'Classes' })).toContainText('plum')
})

test('a candidate is promoted and rolled back from the deployment page', async ({ page, checkPage }) => {
  await weir('deploy', 'fruit@1')
  await weir('deploy', 'fruit@2', '--traffic', '0.25')
  await page.goto('/serving')
  await expect(page.getByText('Rollout in progress for fruit.')).toBeVisible()
  await checkPage('serving')
  await page.getByRole('row', { name: /fruit/ }).click()
  await expect(page.getByText('version 2: 25% of traffic', { exact: true })).toBeVisible()
  for (let i = 0; i < 20; i++) await weir('predict', 'fruit', `${50 + 6 * i},red`)
  await expect(page.getByText('Requests').first()).toBeVisible()
  await checkPage('deployment')
  await page.getByRole('button', { name: 'Promote version 2' }).click()
  await expect(page.getByText('fruit is serving version 2.')).toBeVisible()
  await page.getByRole('button', { name: 'Roll back to version 1' }).click()
  await expect(page.getByText('fruit is serving version 1.')).toBeVisible()
  await page.goto('/')
  await expect(page.getByRole('region', { name: 'Deployments' })).toContainText('Version 2 was promoted')
})

test('the deployment page links to the reference of its JSON endpoint', async ({ page }) => {
  await page.goto('/serving/fruit')
  await page.getByRole('link', { name: 'API reference' }).click()
  await expect(page.getByRole('row', { name: /^colour string or null/ })).toBeVisible()
  await expect(page.getByText('Classes: apple, plum.')).toBeVisible()
})

test('trees count rounds, and explain their predictions', async ({ page, checkPage }) => {
  write('fruit.csv', table())
  const trees = workflow
    .replaceAll('name: fruit', 'name: orchard')
    .replace(/model: \{layers.*/, 'model: {trees: {rounds: 5, learning_rate: 0.5, feature_fraction: 1}}}')
    .replace(/ {2}epochs: \{type.*\n/, '')
  await weir('submit', write('orchard.yaml', trees), '--watch')
  const latestRun = async (name: string) => JSON.parse(await weir('run', 'ls', `workflow = '${name}'`, '-o', 'json'))[0].number as number
  const [run, linear] = [await latestRun('orchard'), await latestRun('fruit')]
  const loss = page.getByRole('slider', { name: /^loss/ })
  const expectLastPoint = (text: RegExp) =>
    expect(async () => {
      await loss.press('End')
      await expect(loss).toHaveAttribute('aria-valuetext', text, { timeout: 500 })
    }).toPass() // The name of the axis arrives after the curve.
  await page.goto(`/runs/${run}?tab=metrics`)
  await expectLastPoint(/\bround 5\b/)
  await expect(page.getByRole('table', { name: 'Confusion matrix' })).toBeVisible()
  await checkPage('run-trees')
  await page.goto(`/compare?runs=${run},${linear}`)
  await expectLastPoint(/step or round \d/)

  await page.goto('/models/orchard')
  await page.getByRole('button', { name: 'Predict', exact: true }).click()
  await expect(page.getByLabel(/contributions/i)).toContainText('weight')
})

test('feedback appears as the live accuracy of a version', async ({ page, request }) => {
  await page.goto('/serving/fruit')
  const live = page.getByRole('region', { name: 'Live accuracy' })
  await expect(live).toContainText('no feedback has arrived')
  const gateway = /^fruit\s.*?(http:\S+)/m.exec(await weir('deployment', 'ls'))?.[1]
  const instances = [150, 160].map((weight) => ({ weight, colour: 'red' }))
  await expect(await request.post(`${gateway}/v1/models/fruit:predict`, { data: { id: 'basket', instances } })).toBeOK()
  await expect(await request.post(`${gateway}/v2/models/fruit/feedback`, { data: { id: 'basket', labels: ['apple', 'plum'] } })).toBeOK()
  await expect(live.getByRole('row', { name: /^version 1 2 50(\.0)?%/i })).toBeVisible()
  await expect(live.getByRole('row', { name: 'plum version 1 1 – 0%' })).toBeVisible()
  await expect(live).toContainText('too short a time to show a trend')
  await expect(live.getByRole('slider')).toHaveCount(0)

  // An hour of labels is a trend. The test cannot wait for it, so it repeats the period.
  await page.route('**/deployments/fruit/summary', async (route) => {
    const json = await (await route.fetch()).json()
    for (const v of json.feedback.versions) v.history = [3600, 1800, 0].map((age) => ({ ...v.history[0], start: v.history[0].start - age }))
    await route.fulfill({ json })
  })
  await live.getByLabel('Class', { exact: true }).selectOption('plum')
  await expect(live).toContainText('Recall of plum')
  await page.unrouteAll({ behavior: 'ignoreErrors' })
})

test('drift leads the list and the page of a deployment, and is shown by column', async ({ page, checkPage }) => {
  await weir('deploy', 'fruit@1', '--name', 'scales')
  const heavy = table().replace(/^\d+/gm, (weight) => String(Number(weight) + 500))
  await weir('predict', 'scales', '--file', write('heavy.csv', heavy))
  await page.goto('/serving')
  const attention = page.getByRole('region', { name: 'Needs attention' })
  await expect(attention).toContainText('Drift detected in weight')
  await expect(page.getByRole('table', { name: 'Deployments' }).getByRole('row').nth(1)).toContainText(/scales.*1 input/)
  await checkPage('serving-drift')
  await attention.getByRole('link', { name: 'scales' }).click()
  const columns = page.getByRole('table', { name: 'Drift by column' })
  await expect(columns.getByRole('row', { name: /^weight Drift \d.*in 100% of records/ })).toBeVisible()
  await expect(columns.getByRole('row', { name: /^colour No drift/ })).toBeVisible()
  await expect(page.getByRole('slider', { name: /^Throughput/ })).toBeVisible()
  await expect(page.getByRole('slider')).toHaveCount(2) // no errors, and no trend of drift yet
  await checkPage('deployment-drift')
})

test('the queue shows why a step is waiting', async ({ page, checkPage }) => {
  const nodes = JSON.parse(await weir('node', 'ls', '-o', 'json')) as { capacity: { memory_bytes: number } }[]
  const memoryMiB = Math.floor((0.6 * (nodes[0]?.capacity.memory_bytes ?? 0)) / 2 ** 20)
  const file = write(
    'large.yaml',
    `{apiVersion: weir/v1, kind: Workflow, name: large, steps: {wait: {operator: command, resources: {memory: ${memoryMiB}MiB}, with: {command: [sleep, "600"]}}}}`,
  )
  await weir('submit', file)
  await weir('submit', file)
  try {
    await page.goto('/cluster')
    await expect(
      page.getByRole('region', { name: 'Queue' }).getByText(/needs .* of memory, but .* free \(in use: .* by run \d+ wait/),
    ).toBeVisible()
    await checkPage('cluster')
  } finally {
    for (const run of JSON.parse(await weir('run', 'ls', "workflow = 'large'", '-o', 'json')) as { number: number }[])
      await weir('run', 'cancel', String(run.number)).catch(() => {}) // the run may have ended
  }
})
