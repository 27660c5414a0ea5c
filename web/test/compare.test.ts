import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from './harness'

// A typical training script: it logs the loss at each step and the accuracy at the end. rate affects the result; order
// barely does.
const program = `import json, math, os, sys
rate, order, steps = float(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3])
with open(os.environ["WEIR_METRICS"], "w", buffering=1 << 20) as f:
    for step in range(1, steps + 1):
        loss = 0.2 + 2 * math.exp(-5 * rate * step / steps) + 0.1 * math.sin(step * 12.9898) * math.sin(step * 78.233)
        f.write('{"step": %d, "loss": %.4f}\\n' % (step, 50 if step == steps // 2 else loss))
json.dump({"accuracy": 0.9 - (rate - 0.65) ** 2 + order / 1e4}, open(os.environ["WEIR_OUTPUTS"], "w"))
`

function workflow(each: string, ...values: string[]): string {
  const dir = mkdtempSync(join(tmpdir(), 'weir-fit-'))
  writeFileSync(join(dir, 'fit.py'), program)
  const file = join(dir, 'fit.yaml')
  writeFileSync(
    file,
    `apiVersion: weir/v1
kind: Workflow
name: fit
steps:
  fit:
    operator: command
    ${each && `${each}\n    best: highest accuracy`}
    with: {command: [python3, fit.py, ${values.map((value) => JSON.stringify(value)).join(', ')}]}
`,
  )
  return file
}

const numberOf = (output: string) => /\brun (\d+)/.exec(output)?.[1] ?? ''

test('a sweep comparison shows hyperparameter importance', async ({ page, weir, checkPage }) => {
  const run = numberOf(
    await weir('submit', workflow('each: {rate: [0.1, 0.3, 0.5, 0.7], order: [1, 2]}', '${each.rate}', '${each.order}', '500'), '--watch'),
  )
  await page.goto(`/compare?runs=${run}`)
  await expect(page.getByText('is the best of 8: accuracy')).toBeVisible()
  await expect(page.getByRole('row', { name: /^rate/ }).getByRole('cell').first()).toBeVisible()
  await expect(page.getByRole('table', { name: 'Runs' }).getByRole('row')).toHaveCount(9)
  await checkPage('compare-sweep')

  await page.getByRole('button', { name: '0.7', exact: true }).click()
  await expect(page.getByRole('table', { name: 'Runs' }).getByRole('row')).toHaveCount(3)
  await page.goto(page.url()) // the URL preserves the brush
  await expect(page.getByRole('table', { name: 'Runs' }).getByRole('row')).toHaveCount(3)

  // The run list shows a sweep with its best run's score, and labels each number on a phone.
  await page.setViewportSize({ width: 390, height: 844 })
  await page.goto("/runs?q=workflow%20%3D%20'fit'")
  const row = page.getByRole('row', { name: /fit/ }).first()
  await expect(row).toContainText(/accuracy 0\.\d+/)
  await expect(page.getByRole('columnheader').first()).toBeHidden()
})

test('two runs are compared side by side', async ({ page, weir, checkPage }) => {
  const first = numberOf(await weir('submit', workflow('', '0.1', '1', '300'), '--watch'))
  const second = numberOf(await weir('submit', workflow('', '0.5', '1', '300'), '--watch'))
  await page.goto(`/compare?runs=${first},${second}`)
  await expect(page.getByText(`Run ${second} is better: accuracy`)).toBeVisible()
  await expect(page.getByRole('slider', { name: /^loss/ })).toBeVisible()
  await checkPage('compare-two')

  await page.goto(`/runs/${second}?tab=metrics&with=${first}`)
  await expect(page.getByText(`run ${first}`).first()).toBeVisible()
  await checkPage('run-metrics')
})

test('a metric with a million points keeps its spike and can be zoomed', async ({ page, weir }) => {
  const run = numberOf(await weir('submit', workflow('', '0.5', '1', '1000000'), '--watch'))
  await page.goto(`/runs/${run}?tab=metrics`)
  // Downsampling preserves a spike in a single step.
  await expect(page.getByRole('cell', { name: /^50.* at step 5\d\d,\d\d\d/ })).toBeAttached()
  const chart = page.getByRole('slider', { name: /^loss/ })
  const box = await chart.boundingBox()
  if (!box) throw new Error('the chart has no bounding box')
  const drag = async (from: number, to: number) => {
    await page.mouse.move(box.x + from * box.width, box.y + 100)
    await page.mouse.down()
    await page.mouse.move(box.x + to * box.width, box.y + 100, { steps: 5 })
    await page.mouse.up()
  }
  await drag(0.4, 0.6)
  await expect(page).toHaveURL(/zoom=/)
  await chart.dblclick()
  await expect(page).not.toHaveURL(/zoom=/)
})

test('runs are ranked from the list, and exported with their curves', async ({ page, weir }) => {
  const runs: string[] = []
  for (const rate of ['0.1', '0.6', '0.3']) runs.push(numberOf(await weir('submit', workflow('', rate, '1', '20'), '--watch')))
  const download = async (label: string) => {
    const [file] = await Promise.all([page.waitForEvent('download'), page.getByRole('button', { name: label }).click()])
    const lines = readFileSync(await file.path(), 'utf8')
      .trim()
      .split(/\r?\n/)
    return lines.map((line) => line.split(','))
  }
  const list = `/runs?q=${encodeURIComponent(`workflow = 'fit' and number >= ${runs[0]}`)}`
  await page.goto(`${list}&chosen=${runs[0]},${runs[1]}`)
  const selection = page.getByRole('region', { name: 'Selected runs' })
  await expect(selection.getByText(new RegExp(`^best 0\\.\\d+ at step \\d+ of run ${runs[1]}$`))).toBeVisible()
  const [header, ...points] = await download('Export curves')
  expect(header).toEqual(['run', 'step', 'time', 'loss'])
  expect(points).toHaveLength(40)
  expect(points.filter(([, step]) => step === '10').map((point) => point.at(-1))).toEqual(['50', '50'])

  await page.goto(list)
  const [names, ...records] = await download('Export CSV')
  expect(names).toContain('metrics.fit.accuracy')
  expect(records.map(([number]) => number)).toEqual(runs.toReversed())
  await page.getByText('Rank all 3').click()
  await expect(page.getByText(`Run ${runs[1]} is the best of 3`)).toBeVisible()
})
