import { expect, test } from './harness'

// The second item fails, which stops the loop before it has started many runs.
const spec = `apiVersion: weir/v1
kind: Workflow
name: large-loop
steps:
  work:
    each: 1..5000
    at_most: 1
    max_failures: 0
    operator: command
    with: {code: none, command: [sh, -c, 'test \${each} != 2 || { echo unreadable >&2; exit 1; }']}
`

test('a large loop lists its items in pages, or only its failures', async ({ page, weir, write, checkPage }) => {
  await weir('submit', await write('loop.yaml', spec), '--watch').catch(() => '')
  await page.goto('/runs/last?step=work')
  const items = page.getByRole('region', { name: 'Items' })
  await expect(items).toContainText('1 succeeded, 1 failed')
  await expect(items.getByRole('listitem')).toHaveCount(20)
  await checkPage('large-loop')
  await items.getByRole('button', { name: 'Next' }).click()
  await expect(items.getByRole('listitem').first()).toContainText('21')
  await items.getByLabel('Only failed').check()
  await expect(items.getByRole('listitem')).toHaveCount(1)
  await expect(items.getByRole('listitem')).toContainText('unreadable')
})
