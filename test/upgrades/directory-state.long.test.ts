import { join } from 'node:path'
import { createLocalNetwork, runInstar, type LocalNetwork } from '@instar/local-network'
import { afterEach, expect, test } from 'vitest'
import { logbook } from '../fixtures/logbook/v1.js'
import { library } from '../fixtures/logbook/v2.js'
import { fixtureModule } from '../fixtures/modules.js'

let network: LocalNetwork
afterEach(() => network.stop())

test('a class that stores files is upgraded during calls, and keeps all acknowledged data after kill -9', async () => {
  network = await createLocalNetwork({ classes: [fixtureModule('logbook/v1')] })
  const [peer] = await network.startPeers(['files'])
  const client = await network.client()
  const o = client.object(logbook, peer!.id, { version: 1, deadlineMs: 60_000 })
  const so = client.object(library, peer!.id, { version: 2, deadlineMs: 60_000 })

  const build = [
    'upgrade',
    'build',
    fixtureModule('logbook/v2-shadowed'),
    '--title',
    'Shadowed',
    '--data',
    peer!.dataDirectory
  ]
  expect(await runInstar([...build, '--dry-run'])).toMatchObject({
    code: 2,
    err: expect.stringContaining('does not work with a class that keeps its state in files') as string
  })

  const answers: number[] = []
  const append = async () => answers.push(await o.append(`entry ${answers.length + 1}`))
  while (answers.length < 100) await append()
  const folder = await network.buildUpgrade(peer!, {
    modules: [fixtureModule('logbook/v2')],
    schedule: 'manual',
    stable: '0s',
    retireAfter: '1h'
  })
  const plan = await runInstar(['proposal', 'show', join(folder, 'proposal.json'), '--data', peer!.dataDirectory])
  expect(plan.out).toMatch(/state: built during the upgrade.*kept in FILES/)
  await network.publish(peer!, folder)
  await peer!.until('serves version 2', status => status.served?.[1] === 2)
  expect((await peer!.control.why()).facades).toMatchObject([
    { role: 'object', state: 'directory' },
    { role: 'future' }
  ])
  expect(await so.count()).toBeGreaterThan(0)
  // The transform writes a file for each entry. An earlier start of the calls would leave it thousands of files on a slow machine.
  const done = new AbortController()
  const calling = (async () => {
    while (!done.signal.aborted) await append()
  })()
  await peer!.control.approve(2)
  await peer!.until('runs version 2', status => status.running.version === 2)
  done.abort()
  await calling

  // No call was lost or ran twice, and all calls ran in order.
  expect(answers).toEqual(answers.map((_, i) => i + 1))
  const all = answers.map(number => `entry ${number}`)
  expect(await o.entries()).toEqual(all)

  await peer!.kill()
  await peer!.start()
  const again = await network.client()
  const after = again.object(library, peer!.id, { version: 2, deadlineMs: 60_000 })
  expect(await after.count()).toBe(answers.length)
  expect(await after.append('one more')).toBe(answers.length + 1)
})
