import { layOut, nodeHeight } from '../src/pages/run/layout'
import { openingTab } from '../src/pages/run/opening'
import type { Run } from '../src/pages/run/types'
import { describeVerdict } from '../src/pages/run/verdict'
import { expect, test } from './harness'

const workflow = `apiVersion: weir/v1
kind: Workflow
name: parcels
start: [{cron: "0 3 1 1 *", zone: Europe/Berlin}]
inputs:
  data: {type: file, default: parcels.csv}
steps:
  split: {operator: split, with: {data: "\${inputs.data}", label: size}}
  weak: {operator: train, with: {data: "\${steps.split.train}", model: {trees: {rounds: 2}}, workers: 1, servers: 1}}
  search:
    each: {rounds: [3, 20]}
    best: lowest evaluate.log_loss
    steps:
      train: {operator: train, with: {data: "\${steps.split.train}", model: {trees: {rounds: "\${each.rounds}"}}, workers: 1, servers: 1}}
      evaluate: {operator: evaluate, with: {data: "\${steps.split.test}", model: "\${steps.train.model}"}}
  compare: {operator: compare, with: {data: "\${steps.split.test}", model: "\${steps.search.best.train.model}", against: "\${steps.weak.model}"}}
${Array.from({ length: 7 }, (_, i) => `  announce_${i}: {operator: command, after: [${i ? `announce_${i - 1}` : 'compare'}], with: {code: none, command: [echo, told]}}`).join('\n')}
`

test('a finished run opens on its result, its graph fits, and links to its log still work', async ({ page, weir, write, checkPage }) => {
  await write('parcels.csv', ['weight,size', ...Array.from({ length: 300 }, (_, i) => `${i},${i < 150 ? 'small' : 'large'}`)].join('\n'))
  await weir('schedule', 'add', await write('parcels.yaml', workflow))
  const run = /run (\d+)/.exec(await weir('schedule', 'trigger', 'parcels', '--time', '2025-01-01T03:00:00+01:00'))?.[1] ?? ''
  await weir('run', 'watch', run)
  await weir('schedule', 'rm', 'parcels')
  await page.goto(`/runs/${run}`)
  await expect(page.getByText('Logical date 2025-01-01 03:00 Europe/Berlin')).toBeVisible()
  const verdict = page.getByRole('region', { name: 'Verdict of compare' })
  await expect(verdict).toContainText('passed the comparison: better than the baseline')
  const best = page.getByRole('region', { name: 'Best trial of search' })
  await expect(best).toContainText('Best of 2 trials: rounds=20')
  await expect(best.getByRole('figure', { name: 'loss' })).toBeVisible()
  await expect(best.getByRole('table', { name: 'Metrics' })).toContainText('Accuracy')
  await checkPage('result')

  await page.setViewportSize({ width: 1024, height: 768 })
  const nodes = page.getByRole('navigation', { name: 'Step dependency graph' }).getByRole('button')
  await expect(nodes).toHaveCount(11)
  for (const node of await nodes.all()) await expect(node).toBeInViewport({ ratio: 1 })
  await nodes.filter({ hasText: 'compare' }).click()
  await expect(best).toBeHidden()
  await expect(verdict).toBeVisible()
  await nodes.filter({ hasText: 'announce_6' }).click()
  const log = page.getByRole('region', { name: 'Logs' })
  await expect(log).toContainText('told')

  for (const link of ['#L2', '?step=compare', '?tab=log']) {
    await page.goto(`/runs/${run}${link}`)
    await page.reload() // A new fragment alone loads no page.
    await expect(log, link).toContainText('compare finished')
    await expect(log).not.toContainText('level=INFO')
  }
  await checkPage('log')
  await page.goto(`/runs/${run}?search=told`)
  await page.getByLabel('Search logs').fill('')
  await expect(page).not.toHaveURL(/search/)
  await expect(log).toBeVisible()
})

test('a run opens on its failure, on what is running, or on what an approver needs', () => {
  const train = { name: 'train', operator: 'train', started_at: '2026-01-01T00:00:00Z' }
  const cases: [Run, boolean, string][] = [
    [{ state: 'failed', steps: [train] }, true, 'log'],
    [{ state: 'running', steps: [{ operator: 'command' }, { operator: 'train' }] }, false, 'log'],
    [{ state: 'running', steps: [train] }, true, 'metrics'],
    [{ state: 'running', steps: [{ children: { best: 'lowest', list: [{}] } }] }, false, 'trials'],
    [{ state: 'running', steps: [train, { approval: {} }] }, true, 'result'],
    [{ state: 'succeeded', steps: [{ operator: 'command' }] }, false, 'log'],
  ]
  for (const [run, showsResult, tab] of cases) expect(openingTab(run, showsResult, ''), JSON.stringify(run)).toBe(tab)
})

test('a verdict does not call a model better that merely passed', () => {
  const against = { name: 'm', version: 1 }
  for (const [better, low, high, settings, text] of [
    [true, undefined, undefined, {}, 'there is no earlier model to beat'],
    [true, 0.1, 0.2, {}, 'better than m@1'],
    [true, -0.02, -0.01, { tolerance: 0.03 }, 'worse than m@1, but within the tolerance of 0.03'],
    [false, -0.05, -0.01, { tolerance: 0.03 }, 'worse than m@1, and possibly by more than the tolerance of 0.03'],
    [false, -0.1, 0.1, {}, 'not significantly different from m@1'],
    [false, 0.1, 0.3, { at_least: 0.2 }, 'better than m@1, but possibly by less than the required 0.2'],
    [false, 0.1, 0.3, {}, 'better than m@1, but only on its own training records'],
  ] as const)
    expect(describeVerdict({ better, low, high }, { against, ...settings })).toBe(text)
})

test('the steps of any graph fit the width without overlapping', () => {
  let seed = 1
  const random = (below: number) => {
    seed = (seed * 48271) % 2147483647
    return seed % below
  }
  for (let size = 2; size <= 60; size += 2) {
    const names = Array.from({ length: size }, (_, i) => `${'step_'.repeat(1 + random(4))}${i}`)
    const needs = new Map(names.map((name, i) => [name, names.slice(0, i).filter((_, j) => random(1 + (i - j) ** 2) === 0)]))
    for (const available of [700, 856, 1272]) {
      const { width, height, nodes, edges } = layOut(needs, available)
      expect(width).toBeLessThanOrEqual(available)
      expect(edges.join()).not.toContain('NaN')
      const misplaced = nodes.filter(
        (a) =>
          !(a.x >= 0 && a.y >= 0 && a.x + a.width <= width && a.y + nodeHeight <= height) ||
          nodes.some((b) => a !== b && a.x < b.x + b.width && b.x < a.x + a.width && Math.abs(a.y - b.y) < nodeHeight),
      )
      expect(misplaced, `${size} steps in ${available} pixels`).toEqual([])
    }
  }
})
