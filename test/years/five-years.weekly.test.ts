import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { needs } from '../fixtures/needs.js'
import { FakeDateNetwork } from './calendar.js'

const dayMs = 86_400_000

test(
  'three peers run for five years with a release each quarter, one is away for a year, and people renew at most once a year',
  { ...needs('faketime'), timeout: 1_800_000 },
  async () => {
    const calendar = await FakeDateNetwork.create()
    const { first, network } = calendar
    const ticket = await calendar.sign('invite')
    const [second, away] = [await calendar.join('second', ticket), await calendar.join('away', ticket)]
    const increments = new Map(network.peers.map(peer => [peer, 0]))
    const renewalDays: number[] = []

    for (let month = 1; month <= 63; month++) {
      const day = Math.round(month * 30.4)
      await calendar.clock.setDays(day)
      const due = (await first.status()).expiries.filter(each => each.isDue)
      for (const { what, expires } of due) expect(Date.parse(expires), what).toBeGreaterThan(Date.now() + day * dayMs)
      if (due.length === 0 && month % 3 !== 0) continue

      const running = month > 18 && month < 33 ? [first, second] : [first, second, away]
      await calendar.goTo(day, running)
      for (const command of new Set(due.map(each => each.renew))) {
        expect(await calendar.run(second, 'status', '--check')).toMatchObject({
          code: 1,
          out: expect.stringContaining(command) as unknown
        })
        await calendar.propose(...command.split(' ').slice(1, -2))
        renewalDays.push(day)
      }
      if (month % 3 !== 0) continue

      await calendar.release()
      const version = month / 3 + 1
      for (const peer of running) {
        await peer.until(`commits version ${version}`, ({ floor }) => floor === version, 180_000)
        const { result } = await peer.control.call({ method: 'increment', args: [], version, timeoutMs: 20_000 })
        increments.set(peer, increments.get(peer)! + 1)
        expect(result).toBe(increments.get(peer))
        const { code, out, err } = await calendar.run(peer, 'peer', 'gc')
        expect(code, `${out}${err}`).toBe(0)
      }
      const isAboutAbsence = (problem: string) => !away.running && problem.includes(away.id.slice(-8))
      for (const peer of running)
        await peer.until(
          'counts both others, and has no problem',
          ({ peerCounts, problems }) => peerCounts.admitted === 2 && problems.every(isAboutAbsence)
        )
    }

    expect(renewalDays.length).toBeGreaterThan(1)
    for (const [i, day] of renewalDays.entries()) expect(day - (renewalDays[i - 1] ?? 0)).toBeGreaterThanOrEqual(365)
    // The peers have deleted the code of most of the 22 versions.
    for (const { dataDirectory } of network.peers)
      expect((await readdir(join(dataDirectory, 'bundles'))).filter(name => !name.startsWith('.')).length).toBeLessThan(
        8
      )
    // The token of day 0 still works.
    const client = await network.client()
    expect(await client.call(away.id, { method: 'value', args: [] })).toBe(increments.get(away))
  }
)
