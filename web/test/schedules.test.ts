import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from './harness'

test('a schedule can be triggered, paused and deleted', async ({ page, weir, checkPage }) => {
  const dir = mkdtempSync(join(tmpdir(), 'weir-'))
  const file = join(dir, 'nightly.yaml')
  writeFileSync(
    file,
    `apiVersion: weir/v1
kind: Workflow
name: nightly
start: [{cron: "0 3 * * *", zone: Europe/Zurich}]
steps: {hello: {operator: command, with: {command: [echo, hello], code: none}}}
`,
  )
  await weir('schedule', 'add', file)
  rmSync(dir, { recursive: true })
  await page.goto('/schedules')
  const row = page.getByRole('listitem').filter({ hasText: 'nightly' })
  await expect(row).toContainText('every day at 03:00 (Europe/Zurich)')
  await row.getByTitle('More actions for nightly').click()
  await page.getByRole('menuitem', { name: 'Run now' }).click()
  await expect(row.getByRole('link', { name: /run \d+/ })).toBeVisible()
  await checkPage('schedules')
  await row.getByRole('button', { name: 'Pause' }).click()
  await expect(row).toContainText('paused')
  await row.getByTitle('More actions for nightly').click()
  await page.getByRole('menuitem', { name: 'Delete' }).click()
  await page.getByRole('button', { name: 'Delete', exact: true }).click()
  await expect(row).toHaveCount(0)
})

test('a backfill fills the grid of intervals by steps', async ({ page, weir, checkPage }) => {
  const dir = mkdtempSync(join(tmpdir(), 'weir-'))
  const file = join(dir, 'daily.yaml')
  writeFileSync(
    file,
    `apiVersion: weir/v1
kind: Workflow
name: daily
start: [{cron: "0 3 * * *", zone: Asia/Kolkata}]
steps:
  ingest: {operator: command, with: {command: [sh, -c, 'test $WEIR_RUN_DATE != 2025-03-02'], code: none}}
  report: {operator: command, after: [ingest], with: {command: ['true'], code: none}}
`,
  )
  await weir('schedule', 'add', file)
  rmSync(dir, { recursive: true })
  await page.goto('/schedules/daily?to=2025-03-04')
  await page.getByRole('button', { name: 'Backfill…' }).click()
  await page.getByLabel('First date').fill('2025-03-01')
  await page.getByLabel('Last date').fill('2025-03-03')
  await page.getByRole('button', { name: 'Preview' }).click()
  await expect(page.getByText('Intervals to run: 3.')).toBeVisible()
  await checkPage('backfill')
  await page.getByRole('button', { name: 'Start backfill' }).click()
  await expect(page.getByText('Last backfill: 3 of 3 done (2 succeeded, 1 failed)')).toBeVisible()
  await expect(page.getByRole('row', { name: /2025-03-02 03:00/ }).getByRole('link', { name: 'ingest failed' })).toBeVisible()
  await expect(page.getByRole('row', { name: /2025-03-04 03:00/ })).toHaveCount(0) // The schedule did not exist yet.
  await checkPage('intervals')
  await weir('schedule', 'rm', 'daily')
})

test('a corrected file outdates its interval until a backfill has run it', async ({ page, weir, checkPage }) => {
  const dir = mkdtempSync(join(tmpdir(), 'weir-'))
  const [file, table] = [join(dir, 'sales.yaml'), join(dir, 'march.csv')]
  const addSales = (amount: number) => {
    writeFileSync(table, `day,amount\n2025-03-01,1\n2025-03-02,${amount}\n`)
    return weir('data', 'add', 'corrected-sales', table, '--append')
  }
  writeFileSync(
    file,
    `apiVersion: weir/v1
kind: Workflow
name: sales
start: [{cron: "0 0 * * *"}]
steps: {filled: {operator: check, with: {data: corrected-sales@latest, expect: [count() > 0]}}}
`,
  )
  await addSales(1)
  await weir('schedule', 'add', file)
  await weir('schedule', 'backfill', 'sales', '--from', '2025-03-02', '--to', '2025-03-03')
  await addSales(2)
  rmSync(dir, { recursive: true })
  await page.goto('/schedules/sales?to=2025-03-02')
  await expect(page.getByText('1 outdated interval is not on this page.')).toBeVisible()
  await checkPage('outdated-elsewhere')
  await page.goto('/schedules/sales?to=2025-03-04')
  await expect(page.getByRole('row', { name: /2025-03-03 00:00/ })).toContainText('march.csv was replaced')
  await expect(page.getByText('not on this page')).toHaveCount(0)
  await checkPage('outdated')
  await page.getByRole('button', { name: 'Backfill…' }).click()
  await page.getByLabel('Only outdated intervals').check()
  await page.getByRole('button', { name: 'Preview' }).click()
  await page.getByRole('button', { name: 'Start backfill' }).click()
  await expect(page.getByText('Last backfill: 1 of 1 done (1 succeeded)')).toBeVisible()
  await expect(page.getByText('march.csv was replaced')).toHaveCount(0)
  await weir('schedule', 'rm', 'sales')
})

test('a narrow window shows every link of the navigation', async ({ page }) => {
  await page.setViewportSize({ width: 400, height: 800 })
  await page.goto('/schedules')
  const links = page.getByRole('navigation', { name: 'Main navigation' }).getByRole('link')
  await expect(links.first()).toBeVisible()
  for (const link of await links.all()) await expect(link).toBeInViewport({ ratio: 1 })
})
