import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { copyExactly } from '../faults/template.js'
import { fixtureModule } from '../fixtures/modules.js'
import { needs } from '../fixtures/needs.js'
import { createNetwork } from '../fixtures/network.js'
import { mountSmallDisk } from '../fixtures/small-disk.js'

test(
  'a sweep waits for disk space, and a clean-up keeps its bundle after its version has retired',
  needs('root'),
  async () => {
    const network = await createNetwork({ classes: [fixtureModule('cards/v1')] })
    const peer = network.addPeer('ada')
    const call = async (method: string, ...args: string[]) =>
      (await peer.control.call({ method, args, timeoutMs: 60_000 })).result
    const template = join(network.directory, 'template')
    copyExactly(peer.dataDirectory, template)
    // A sweep begins only if 128 MiB are free.
    const disk = await mountSmallDisk(peer.dataDirectory, 64)
    onTestFinished(() => disk.unmount())
    copyExactly(template, peer.dataDirectory)
    // A peer without neighbours deletes no bundle until this time has passed.
    await peer.start({ timing: { unreachableAfterMs: 1000 } })
    await peer.until('serves', ({ served }) => served !== undefined)
    await call('put', 'a', 'Pear')
    for (const [i, module] of ['cards/v2', 'cards/v3-patch', 'cards/v4-patch'].entries()) {
      await network.upgrade(peer, { modules: [fixtureModule(module)], stable: '0s', retireAfter: '0s' })
      await peer.until(`commits ${module}`, ({ floor }) => floor === i + 2)
    }
    await call('put', 'b', 'Lime')
    await peer.until('retires the old versions', ({ served }) => served?.[0] === 4)
    await peer.control.changePolicy({ set: { oldStates: { keepMs: 0, bytesMax: 0 } } })
    // A clean-up spares the bundles of the last hour.
    execFileSync('find', [join(peer.dataDirectory, 'bundles'), '-exec', 'touch', '-d', '2 hours ago', '{}', '+'])
    const { removed, kept } = await peer.control.collectGarbage({ dryRun: false })
    expect(removed.filter(each => each.kind === 'bundle').map(each => each.because)).toEqual([
      'no admitted peer needs the Cards of version 1 any more'
    ])
    expect(kept[0]).toMatchObject({
      name: '3 bundles',
      because: expect.stringContaining('from version 3 on') as string
    })
    await peer.until('waits for disk space', ({ host }) => host.conversions?.[0]?.phase === 'disk')
    await peer.stop()
    await peer.start()
    await peer.until('waits again', ({ host }) => host.conversions?.[0]?.phase === 'disk')
    expect(await call('list')).toEqual(['b=Lime#', 'a=Pear'])

    execFileSync('mount', ['-o', 'remount,size=256m', peer.dataDirectory])
    await peer.until('has swept', ({ host }) => host.pid !== undefined && host.conversions === undefined)
    expect(await call('list')).toEqual(['b=Lime#', 'a=Pear'])
  }
)
