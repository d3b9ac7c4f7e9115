import { cp, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { LocalPeer } from '@instar/cli/testing'
import { expect, onTestFinished, test } from 'vitest'
import { exampleModule } from '../fixtures/modules.js'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace } from '../fixtures/releases.js'
import { createGrpcCaller, program } from './grpc.js'

const timeout = 300_000
const patiently = { timeout: 60_000 }

test(
  'Python nodes keep their prices right over gRPC, and a release that answers INTERNAL stops at one peer',
  { ...needs("Python's gRPC"), timeout },
  async () => {
    const author = await AuthorWorkspace.with({})
    const peers = await author.start(`--class ${exampleModule('quotes/v1')}`, 3, '--allow-programs')
    const [first] = peers
    const callers = peers.map(peer => createGrpcCaller(peer.httpUrl))
    const right = JSON.stringify({ dollars: [7, 7], failures: [] })
    for (const { ask } of callers)
      await expect.poll(async () => JSON.stringify(await ask(1, 'Node/Compare')), patiently).toBe(right)

    // Each round makes one program call both others, in the version that it runs.
    const load = { version: 1, rounds: 0, answers: new Set<string>(), isOver: false }
    const loads = callers.map(async ({ ask }) => {
      for (; !load.isOver; load.rounds++) {
        load.answers.add(JSON.stringify(await ask(load.version, 'Node/Compare')))
        await pause(25)
      }
    })
    onTestFinished(() => void (load.isOver = true))
    const expectRight = async (): Promise<void> => {
      const before = load.rounds
      await expect.poll(() => load.rounds, patiently).toBeGreaterThan(before + 20)
      expect([...load.answers]).toEqual([right])
    }
    const untilRuns = (peer: LocalPeer, version: number) =>
      peer.until(`runs version ${version}`, ({ running }) => running.version === version)

    // Each trial lasts until its operator approves it.
    const terms =
      '--schedule manual --probation 0s --stable 0s --health min-calls:100000,idle-commit:1h --retire-after 1s -o out'
    await author.succeed(`release ${exampleModule('quotes/v2')} --yes --no-wait ${terms}`)
    for (const peer of peers)
      await peer.until('waits', ({ versions }) => versions.some(({ phase }) => phase === 'waiting'))
    const [{ ask, count }] = callers as [(typeof callers)[0]]
    const expectBothVersions = async (): Promise<void> => {
      expect(await ask(1, 'Prices/Get', { name: 'tea' })).toEqual({ amount: 7 })
      expect(await ask(2, 'Quotes/Get', { name: 'tea' })).toEqual({ amount: 700 })
      for (const [version, name] of [
        [1, 'Prices/Get'],
        [2, 'Quotes/Get']
      ] as const) {
        expect(await ask(version, name, { name: 'thé' })).toBe('5 NOT_FOUND: there is no thé')
        expect(await count(version).take(2).toArray()).toEqual([{ number: 0 }, { number: 1 }])
      }
    }
    await expectBothVersions()

    const stream = count(1)
      .toArray()
      .catch((error: unknown) => (error as Error).message)
    await first.control.approve(2)
    await untilRuns(first, 2)
    expect(await stream).toMatch(/^14 UNAVAILABLE/)
    await expectBothVersions()
    await expectRight()
    await author.succeed('halt --local 2 --yes')
    await untilRuns(first, 1)
    await expectRight()
    await author.succeed('resume --local 2')
    // The earlier approval of the first peer still holds.
    for (const peer of peers.slice(1)) await peer.control.approve(2)
    for (const peer of peers) await untilRuns(peer, 2)
    load.version = 2
    for (const peer of peers) await author.succeed(`peer approve 2 --data ${peer.dataDirectory}`)
    for (const peer of peers) await peer.until('has retired version 1', ({ served }) => served?.[0] === 2)
    await expectRight()
    expect(await ask(1, 'Prices/Get')).toMatch(/^9 FAILED_PRECONDITION: .*retired/)

    // This release passes its health check.
    await cp(program, author.path('broken'), { recursive: true })
    const server = await readFile(join(program, 'server.py'), 'utf8')
    await writeFile(author.path('broken/server.py'), server.replace('!= "tea"', '').replace('NOT_FOUND', 'INTERNAL'))
    expect(await author.fail(1, 'release broken --yes --probation 0s --stable 1h')).toMatch(/calls failed/)
    for (const peer of peers) await untilRuns(peer, 2)
    load.isOver = true
    await Promise.all(loads)
    const statuses = await Promise.all(peers.map(peer => peer.status()))
    const phases = statuses.map(({ versions }) => versions.find(each => each.version === 3)?.phase)
    expect(phases.filter(each => each === 'rolledBack' || each === 'trial')).toEqual(['rolledBack'])
    // Any peer can be the first, and only that peer has the whole error.
    const { dataDirectory } = peers[phases.indexOf('rolledBack')]!
    expect(await author.succeed(`why --data ${dataDirectory}`)).toMatch(/last\s+in\s+Quotes_Get\s+called\s+by/)

    await peers[2]!.kill()
    const absent = {
      dollars: [7],
      failures: [expect.stringMatching(/^UNAVAILABLE: The call has not reached the member/)]
    }
    await expect.poll(() => ask(2, 'Node/Compare'), { timeout: 20_000 }).toEqual(absent)
  }
)
