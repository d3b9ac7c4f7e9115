import test from 'node:test'
import { assertPassed, checkUpgrade } from '@instar/check'
import counter from './counter.ts'
import upgrade from './counter-with-history.ts'
import specification from './counter-with-history.specification.ts'

await test('both versions answer random calls as the specification requires', async () => {
  const report = await checkUpgrade({
    versions: [counter, upgrade],
    specifications: [specification],
    budget: { histories: 20 }
  })
  assertPassed(report)
})
