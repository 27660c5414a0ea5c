import type { Page } from '@playwright/test'
import { expect, test } from './harness'

const workflow = `apiVersion: weir/v1
kind: Workflow
name: lengths
inputs:
  data: {type: file, default: lengths.csv}
steps:
  split: {operator: split, with: {data: "\${inputs.data}", label: length, predict: number}}
  train:
    operator: train
    with: {data: "\${steps.split.train}", model: {layers: []}, optimizer: {name: sgd, learning_rate: 0.02}, epochs: 1, batch: 4, checkpoint_every: 50}
`

/** The line of the file whose label is far off. Training step 109 reads it. */
const badLine = 1338
const rows = Array.from({ length: 4000 }, (_, i) => `${i % 100},${i + 2 === badLine ? 3000 : 2 * (i % 100) + ((i * 37) % 41)}`)

let parent = ''

test.beforeEach(async ({ weir, write }) => {
  if (parent) return
  await write('lengths.csv', ['width,length', ...rows].join('\n'))
  await weir('submit', await write('lengths.yaml', workflow), '--watch')
  parent = String(JSON.parse(await weir('run', 'show', 'last', '-o', 'json')).number)
})

const lossChart = (page: Page) => page.getByRole('figure', { name: 'loss', exact: true })
const selection = (page: Page) => page.getByRole('region', { name: 'Selected step' })

test('a step that is selected on the loss curve leads to a fork, whose curve branches off', async ({ page, checkPage }) => {
  await page.goto(`/runs/${parent}?tab=metrics`)
  const step = selection(page).getByLabel('Step')
  const plot = lossChart(page).locator('.u-over')
  await plot.click()
  await expect(step).toHaveValue('102') // the middle of 203 steps
  await lossChart(page).getByRole('slider').press('Home')
  await page.keyboard.press('Enter')
  await expect(step).toHaveValue('1')

  await plot.dragTo(plot, { sourcePosition: { x: 50, y: 50 }, targetPosition: { x: 200, y: 50 } })
  await expect(page.getByRole('button', { name: 'Reset zoom' })).toBeVisible()
  await plot.dblclick()
  await expect(page.getByRole('button', { name: 'Reset zoom' })).toBeHidden()
  await expect(step).toHaveValue('1') // Zooming selects nothing.

  await step.fill('103')
  await step.press('Enter')
  await page.getByRole('button', { name: 'Fork before this step…' }).click()
  const form = page.getByRole('dialog')
  await form.getByLabel('Skip all records of step 103').check()
  await form.getByLabel('learning_rate').fill('-1')
  await form.getByRole('button', { name: 'Start fork' }).click()
  await expect(form.getByRole('alert')).toContainText('learning_rate must be greater than 0')
  await checkPage('fork-form')
  await form.getByLabel('learning_rate').fill('.002')
  await form.getByLabel('clip_norm').fill('1')
  await expect(form).toContainText(
    `weir run fork ${parent} --at 102 --skip-steps 103 --set train.optimizer.learning_rate=0.002 --set train.clip_norm=1`,
  )
  await form.getByRole('button', { name: 'Start fork' }).click()

  const origin = page.getByText(`This run is a fork of run ${parent} at step 102.`)
  await expect(origin).toBeVisible()
  const fork = new URL(page.url()).pathname.split('/')[2]
  await expect(lossChart(page).getByRole('row', { name: `run ${fork}` })).toContainText('at step 202') // One step is skipped.
  await expect(lossChart(page).getByRole('row', { name: `run ${parent}` })).toContainText('at step 203')
  const { run } = await (await page.request.get(`/api/v1/runs/${fork}`)).json()
  expect(run.steps[1].config).toMatchObject({ clip_norm: 1, optimizer: { rate: 0.002 } })
  const mark = `step 102: run ${fork} forks from run ${parent}`
  await expect(lossChart(page)).toContainText(mark)
  await expect(page.getByRole('region', { name: 'Steps' })).toContainText(/train: \d+ repeated steps verified against the recorded losses/)
  await checkPage('fork')

  await origin.getByRole('link').click()
  await expect(origin).toBeHidden()
  await expect(lossChart(page)).toContainText(mark)
  await page.getByRole('link', { name: `run ${fork}`, exact: true }).click()
  await expect(origin).toBeVisible()
})

test('a spike leads to its record, and to a fork without it', async ({ page, checkPage }) => {
  await page.goto(`/runs/${parent}?tab=metrics`)
  await expect(page.getByRole('figure', { name: 'gradient_norm' })).toBeVisible()
  await expect(selection(page).getByRole('button', { name: 'step 109' })).toBeVisible()
  const plot = lossChart(page).locator('.u-over')
  const width = (await plot.boundingBox())?.width ?? 0
  await plot.click({ position: { x: (width * 108) / 202 - 5, y: 50 } }) // beside the spike
  await expect(selection(page).getByLabel('Step', { exact: true })).toHaveValue('109')

  await page.getByRole('button', { name: 'Examine records' }).click()
  await expect(selection(page).getByRole('status')).toContainText(/replays \d+ steps from/)
  const worst = page.getByRole('table', { name: 'Records' }).getByRole('row').nth(1)
  await expect(worst).toContainText(`lengths.csv${badLine}`)
  await expect(worst.getByRole('checkbox')).toBeChecked()
  await expect(page.getByRole('table', { name: 'Tensors' })).toBeVisible()
  await checkPage('records')

  await selection(page).getByRole('link', { name: /^Run/ }).click()
  await expect(page.getByText(`This run examines step 109 of run ${parent}.`)).toBeVisible()
  await expect(worst).toContainText(`lengths.csv${badLine}`)
  await expect(page.getByRole('button', { name: 'Clone' })).toBeHidden()
  await page.getByRole('button', { name: 'Fork without 1 record…' }).click()
  await expect(page.getByRole('dialog')).toContainText(new RegExp(`weir run fork ${parent} --step train --at 108 --skip-records \\d+`))
  await page.getByRole('button', { name: 'Start fork' }).click()
  await expect(page.getByText(`This run is a fork of run ${parent} at step 108.`)).toBeVisible()
  await expect(page.getByRole('region', { name: 'Run status' })).toContainText('Succeeded')
  await expect(page.getByRole('region', { name: 'Steps' }).getByRole('button').first()).toContainText('split')
  await expect(lossChart(page).getByRole('row').nth(1)).toContainText('at step 203')
  await expect(lossChart(page).getByRole('row').nth(1)).not.toContainText('at step 109') // no longer the maximum
  await expect(selection(page)).not.toContainText('Spikes')
})

test('a viewer gets the commands for a step, and no buttons', async ({ browser, weir, baseURL }) => {
  const created = JSON.parse(await weir('token', 'create', '--user', 'vera', '--team', 'default', '--role', 'viewer', '-o', 'json'))
  const page = await (await browser.newContext({ storageState: undefined, baseURL })).newPage()
  await page.goto('/login')
  await page.getByLabel(/^Or paste/).fill(created.token)
  await page.getByRole('button', { name: 'Log in' }).click()
  await expect(page.getByTitle('vera')).toBeVisible()

  await page.goto(`/runs/${parent}?tab=metrics&at=103`)
  await expect(page.getByTitle('vera')).toBeVisible() // The roles are loaded.
  await expect(selection(page)).toContainText(`weir run records ${parent} --at 103`)
  await expect(selection(page)).toContainText(`weir run fork ${parent} --at 102 --skip-steps 103`)
  await expect(selection(page).getByRole('button', { name: /^(Examine|Fork)/ })).toHaveCount(0)
})
