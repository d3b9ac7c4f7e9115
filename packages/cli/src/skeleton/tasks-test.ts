import test from 'node:test'
import { assertPassed, checkUpgrade } from '@instar/check'
import upgrade from './tasks-upgrade.ts'
import tasks from './tasks.ts'

await test('both versions keep all tasks through random calls, crashes and rollbacks', async () => {
  assertPassed(await checkUpgrade({ versions: [tasks, upgrade], budget: { histories: 20 } }))
})
