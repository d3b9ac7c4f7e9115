// Cuts the power of one peer again and again, while its database begins a new log several times a second.

import { cp, open, readdir, rename, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as wait } from 'node:timers/promises'
import { connect } from '@instar/client'
import { useAndClose } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { createSeededRandom, isSampledRun, seed } from '../draw.js'
import { heavyWriter } from '../fixtures/heavy-writer.js'
import { fixtureModule } from '../fixtures/modules.js'
import { needs } from '../fixtures/needs.js'
import { createNetwork } from '../fixtures/network.js'
import { killNow, listHostPids } from '../fixtures/processes.js'
import { mountLoopDisk } from './loop-disk.js'
import { isServing } from './recover.js'

const cutsCount = Number(process.env['INSTAR_POWER_CUTS'] ?? (isSampledRun ? 15 : 200))

describe('a peer under heavy writes', needs('root', 'e2fsprogs', 'loop devices'), () => {
  it.for([
    { durability: 'os', cuts: Math.ceil(cutsCount * 0.8) },
    { durability: 'disk', cuts: Math.floor(cutsCount * 0.2) }
  ] as const)(
    'starts after each of $cuts power cuts, with all that durability $durability promises',
    { timeout: cutsCount * 60_000 },
    async ({ durability, cuts }) => {
      const random = createSeededRandom(`heavy writes ${durability}`)
      const network = await createNetwork({ classes: [fixtureModule('heavy-writer')], durability })
      const peer = network.addPeer('peer')
      const [created, state] = [join(network.directory, 'created'), join(peer.dataDirectory, 'state')]
      await rename(peer.dataDirectory, created)
      // Cuts interrupt compactions, so the tables can take several times the size of the state.
      const disk = await mountLoopDisk(join(network.directory, 'image'), peer.dataDirectory, 160)
      try {
        await cp(created, peer.dataDirectory, { recursive: true })
        await disk.sync()
        let [promised, gaps] = [0, 0]
        for (let cut = 0; cut <= cuts; cut++) {
          const cutPower = disk.prepareCut()
          await peer.start()
          await peer.until(`serves after cut ${cut}`, isServing)
          const client = await connect({ ticket: await network.clientTicket() })
          const object = client.object(heavyWriter, peer.id, { version: 1, deadlineMs: 20_000 })
          const { last, stored } = await object.count()
          expect(stored, `cut ${cut}, seed ${seed}`).toBe(last)
          expect(last, `cut ${cut}, seed ${seed}`).toBeGreaterThanOrEqual(promised)
          let acknowledged = await object.write()
          const hosts = await listHostPids(peer.pid!)
          const dropped = (await readdir(state)).filter(name => name.endsWith('.after-gap'))
          for (const name of dropped) await rm(join(state, name))
          gaps += dropped.length
          if (cut % 10 === 0) console.log(`${durability}: ${cut} starts, ${last} writes, ${gaps} gaps, seed ${seed}`)
          const ended = new AbortController()
          const write = async () => void (acknowledged = await object.write())
          // The last calls end only at their deadline, so the test does not wait for them.
          void Promise.all(
            [write, write].map(async work => {
              // The power cut makes all work fail.
              while (!ended.signal.aborted) await work().catch(() => wait(10))
            })
          )
          // A log is full after 16 writes.
          const [goal, isAimed] = [last + 12 + random() * 12, random() < 0.5]
          const isDue = async () => acknowledged > goal || (isAimed && (await syncNewerLog(state)))
          await expect.poll(isDue, { interval: 3, timeout: 60_000 }).toBe(true)
          // Later answers do not count, because the kernel can report success after the simulated cut.
          promised = durability === 'disk' ? acknowledged : last
          await cutPower()
          ended.abort()
          killNow(hosts)
          await Promise.all([peer.kill(), client.close()])
          await disk.mountAgain()
        }
      } finally {
        await peer.kill()
        await disk.unmount()
      }
    }
  )
})

/** The kernel may write files in any order. This function provokes the worst one: the new log before the old log. */
async function syncNewerLog(state: string): Promise<boolean> {
  const [, newer] = (await readdir(state)).filter(name => name.endsWith('.log')).sort()
  if (newer !== undefined) await useAndClose(await open(join(state, newer)), file => file.datasync())
  return newer !== undefined
}
