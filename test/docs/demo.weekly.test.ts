import { once } from 'node:events'
import { expect, test } from 'vitest'
import { expectNothingLeft, startDemo } from './demo.js'

test('npm run demo ends every process and removes its folder on Ctrl-C', { timeout: 400_000 }, async () => {
  const { demo, folder, printed, ended } = await startDemo('--plain')
  while (!printed.out.includes('five stores hold')) await once(demo.stdout, 'data')
  demo.kill('SIGINT')
  expect(await ended, printed.out).toBe(130)
  await expectNothingLeft(folder)
})
