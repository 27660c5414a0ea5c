import { expect, test } from './harness'

const sweep = (rates: string) => `apiVersion: weir/v1
kind: Workflow
name: rates
steps:
  try:
    each: {rate: ${rates}}
    operator: command
    with: {command: [sh, -c, 'echo "{\\"score\\": $R}" > "$WEIR_OUTPUTS"'], environment: {R: "\${each.rate}"}}
`

test('runs can be filtered, selected and compared', async ({ page, weir, write, checkPage }) => {
  for (const name of ['ann', 'bob', 'eve']) await weir('submit', 'examples/hello/hello.yaml', '-p', `name=${name}`, '--watch')
  await weir('submit', await write('rates.yaml', sweep('[0.1, 0.2, 0.3]')), '--watch')
  await page.goto('/runs')
  const rows = page.getByRole('table', { name: 'Runs' }).getByRole('row')
  await expect(rows.filter({ hasText: 'hello' })).not.toHaveCount(0)

  // Typing a word suggests a condition, which filters the list.
  await page.keyboard.press('/')
  await page.keyboard.type('hel')
  await page.getByRole('option', { name: /workflow = 'hello'/ }).click()
  await expect(rows.filter({ hasText: 'rates' })).toHaveCount(0)
  await expect(rows.filter({ hasText: 'eve' }).first()).toBeVisible() // the parameter that differs gets a column
  expect(new URL(page.url()).searchParams.get('q')).toBe("workflow = 'hello' ")

  // If no run matches, the page offers to remove a condition.
  await page.getByRole('combobox').fill("workflow = 'hello' and user = 'nobody'")
  await page.getByRole('button', { name: /^Remove user = 'nobody'/ }).click()
  await expect(rows.filter({ hasText: 'eve' }).first()).toBeVisible()

  // j and x select runs, and c compares them.
  await page.getByRole('combobox').press('Escape')
  await page.getByRole('combobox').press('Escape')
  for (const key of ['j', 'x']) await page.keyboard.press(key)
  await rows.nth(2).getByRole('checkbox').click()
  await expect(page.getByRole('checkbox', { checked: true })).toHaveCount(2)
  await expect(page.getByRole('region', { name: 'Selected runs' })).toBeVisible()
  await checkPage('runs')

  // The tag dialog stays open to show an error.
  await page.getByRole('button', { name: 'Add tag' }).click()
  await page.getByLabel('Tag (name=value)').fill(`${'n'.repeat(1000)}=v`)
  await page.keyboard.press('Enter')
  await expect(page.getByRole('dialog').getByRole('alert')).toContainText(/^run \d+: /)
  await page.keyboard.press('Escape')
  await expect(page.getByRole('dialog')).toHaveCount(0)

  await page.keyboard.press('c')
  await expect(page).toHaveURL(/\/compare\?runs=\d+,\d+/)
})

test('a sweep is one expandable row', async ({ page, weir, write }) => {
  await weir('submit', await write('rates.yaml', sweep('[1, 2]')), '--watch')
  await page.goto("/runs?q=workflow%20%3D%20'rates'")
  const parent = page.getByRole('row', { name: /rates/ }).first()
  const button = parent.getByRole('button')
  await expect(button).toHaveAttribute('aria-expanded', 'false')
  const before = await page.getByRole('row').count()
  await button.click()
  await expect(page.getByRole('row')).toHaveCount(before + 2)
})

test('new runs are listed only on request', async ({ page, weir }) => {
  await weir('submit', 'examples/hello/hello.yaml', '--watch')
  await page.goto('/runs')
  const first = page.getByRole('table', { name: 'Runs' }).getByRole('link').first()
  const text = (await first.textContent()) ?? ''
  await weir('submit', 'examples/hello/hello.yaml', '--watch')
  const waiting = page.getByRole('button', { name: '1 new run' })
  await expect(waiting).toBeVisible()
  expect(await first.textContent()).toBe(text)
  await waiting.click()
  await expect(first).not.toHaveText(text)
})

test('metrics keep their digits, and bars compare the runs of one workflow', async ({ page, weir, write, checkPage }) => {
  const errors = { 'scale-small': [0.3512], 'scale-medium': [3.75, 3.51], 'scale-large': [22193.4] }
  for (const [name, values] of Object.entries(errors)) {
    for (const value of values) {
      const command = `[sh, -c, 'echo "{\\"rmse\\": ${value}}" > "$WEIR_OUTPUTS"']`
      const spec = `apiVersion: weir/v1\nkind: Workflow\nname: ${name}\nsteps:\n  fit: {operator: command, with: {command: ${command}}}\n`
      await weir('submit', await write(`${name}.yaml`, spec), '--watch')
    }
  }
  await page.goto(`/runs?q=${encodeURIComponent("workflow like 'scale-%'")}`)
  const cell = (value: number) => page.getByTitle(`fit.rmse ${value}`)
  await expect(cell(0.3512)).toHaveText('rmse0.3512')
  await expect(cell(22193.4)).toHaveText('rmse22,193')
  await expect(cell(3.75)).toHaveText('rmse3.750')
  await expect(cell(3.51)).toHaveText('lowest of 2rmse3.510')
  await expect(page.locator('.runs-metric i')).toHaveCount(0)
  await checkPage('runs-scales')

  await page.getByRole('button', { name: 'scale-medium' }).click()
  await expect(page.getByRole('columnheader', { name: 'rmse' })).toBeVisible()
  await expect(cell(3.75).locator('i')).toHaveCSS('width', '4px')
  await expect(cell(3.51).locator('i')).toHaveCSS('width', '96px')
})

test('a mixed list shows the parameters that vary within each workflow', async ({ page, weir, write }) => {
  for (const [name, input] of Object.entries({ 'mixed-trees': 'leaves', 'mixed-net': 'units' })) {
    const file = await write(
      `${name}.yaml`,
      `{apiVersion: weir/v1, kind: Workflow, name: ${name}, inputs: {${input}: {type: integer}, owner: {type: string, default: ${name}}},
        steps: {fit: {operator: command, with: {command: [echo, "\${inputs.${input}}", "\${inputs.owner}"]}}}}`,
    )
    for (const value of [8, 16]) await weir('submit', file, '-p', `${input}=${value}`, '--watch')
  }
  await page.goto(`/runs?q=${encodeURIComponent("workflow like 'mixed-%'")}`)
  await expect(page.locator('.runs-parameter')).toHaveText(['units 16', 'units 8', 'leaves 16', 'leaves 8'])
})

test('pushes displace no experiment, and stay reachable', async ({ page, weir, write, checkPage }) => {
  const spec = (name: string) =>
    `{apiVersion: weir/v1, kind: Workflow, name: ${name}, steps: {a: {operator: command, with: {command: [echo]}}}}`
  await weir('submit', await write('experiment.yaml', spec('experiment')), '--watch')
  const push = await write('push.yaml', spec('push'))
  for (let i = 0; i < 11; i++) await weir('submit', push, '--watch')
  await page.goto('/')
  const results = page.getByRole('region', { name: 'Results' })
  await expect(results.getByRole('listitem').first()).toContainText('experiment')
  await checkPage('home-results')
  await results.getByRole('link', { name: '11 model pushes' }).click()
  const rows = page.getByRole('table', { name: 'Runs' }).getByRole('row')
  await expect(rows.filter({ hasText: /^succeededpush / })).toHaveCount(11)
  await page.getByRole('button', { name: 'All workflows' }).click()
  await expect(rows.nth(1)).toContainText('experiment')
  await expect(page.getByRole('button', { name: 'Model pushes (11)' })).toBeVisible()
})
