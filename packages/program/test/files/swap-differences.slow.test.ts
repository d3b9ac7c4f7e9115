// Snapshots that share files. Each test compares all states with listings of the data at the time when each state was left.

import { existsSync, openSync, statfsSync, statSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { randomOf, seed } from '../../../../test/draw.js'
import { mountLoopDisk } from '../../../../test/faults/loop-disk.js'
import { needs } from '../../../../test/fixtures/needs.js'
import { mountSmallDisk } from '../../../../test/fixtures/small-disk.js'
import { dataFolderOf, writeBinding } from '../../src/files/binding.js'
import * as folder from '../../src/files/data-folder.js'
import { directoryOf, makeDirectory } from '../../src/files/directories.js'
import { deleteOtherDirectories, maybeDeleteBase, remember } from '../../src/files/snapshot-base.js'
import { crashAt, listing, shell, skipAhead, temporary } from './folders.js'

const { signal } = new AbortController()
const openFiles = () => Promise.resolve(new Set<number>())
const start = `mkdir -p a/deep b locked; for n in one two a/x a/y a/deep/z b/x locked/x; do echo $n > $n; done
  ln a/x b/twin; ln -s one link; touch -d 2020-01-01 a/x b/x one two; chmod 555 locked`
const trial = 'echo ONE > one; touch -d 2020-01-01 one; echo >> a/x; mv a/deep new; chmod 700 b'

class States {
  readonly kept = new Map<string, string>()
  current = 's0'
  #count = 0
  constructor(readonly state: string) {}

  /** Makes a chain of three snapshots: s0, s1 and s2. */
  static async create(parent: string, script = start, bound?: string): Promise<States> {
    const states = new States(join(parent, 'state'))
    if (bound !== undefined) await writeBinding(states.state, bound)
    await makeDirectory(states.state, 's0')
    await folder.occupy(states.state, { space: 's0' }, signal)
    states.run(script)
    for (let i = 0; i < 3; i++) await states.prepare().then(() => states.release())
    return states
  }

  run(script: string): string {
    return shell(dataFolderOf(this.state), script)
  }

  prepare() {
    return folder.prepareSnapshot(this.state, true, signal, { openFiles })
  }

  note(): void {
    this.kept.set(this.current, listing(dataFolderOf(this.state)))
  }

  async release(): Promise<void> {
    this.note()
    await folder.takeSnapshot(this.state, { from: this.current, to: (this.current = `s${++this.#count}`) }, signal)
  }

  /** The listing counts the names of each file, so it also shows a shared file in the data. */
  async enter(space: string, where = ''): Promise<void> {
    await folder.occupy(this.state, { space, keep: [...this.kept.keys()] }, signal)
    this.current = space
    expect(listing(dataFolderOf(this.state)), `${space} ${where}`).toBe(this.kept.get(space))
  }

  async checkAll(where = ''): Promise<void> {
    for (const space of [...this.kept.keys()].reverse()) await this.enter(space, where)
  }
}

async function mount(mebibytes: number, isXfs = false) {
  const parent = temporary(tmpdir())
  const disk = await mountLoopDisk(join(parent, 'image'), join(parent, 'disk'), mebibytes, isXfs)
  onTestFinished(() => disk.unmount())
  return { ...disk, path: join(parent, 'disk') }
}

const paths = [
  'one',
  'two',
  'a',
  'b',
  'a/x',
  'a/y',
  'b/x',
  'b/twin',
  'a/deep',
  'a/deep/z',
  'locked/x',
  '$(printf "\\377")'
]
const changes = [
  ...['echo $n >> $p', 'printf $n | dd of=$p conv=notrunc; touch -d 2020-01-01 $p', 'rm -rf $p', 'mkdir -p $p'],
  ...['ln -f $p $q', 'ln -sfn $n $p', 'mv -T $p t && mv -T $q $p; mv -T t $q', 'cp -a $p t && mv -T t $p'],
  ...['chmod 7$((n % 8))0 $p', 'chown -h $n $p', 'truncate -s 2M $p']
]

// /dev/shm is another file system than that of the snapshots, and its times prove nothing.
describe.each([tmpdir(), '/dev/shm'].filter(each => existsSync(each)))('with data in %s', needs('Linux'), parent => {
  const create = () => States.create(temporary(tmpdir()), start, temporary(parent))

  it('snapshots share unchanged files, which count once and never change', async () => {
    const states = await create()
    states.run(trial)
    await states.release()
    const names = (path: string) => statSync(join(directoryOf(states.state, 's3'), path)).nlink
    expect(['one', 'two', 'b/twin'].map(names)).toEqual([1, 4, 2])
    expect((await folder.sizesOfSnapshots(states.state, ['s2', 's1']))[1]).toBe(0)
    await states.checkAll()
  })

  it('the newest snapshot stays as the base, until there is a newer one', needs('root'), async () => {
    const disk = temporary(tmpdir())
    const mounted = await mountSmallDisk(disk, 8)
    onTestFinished(() => mounted.unmount())
    const states = await States.create(disk, start, temporary(parent))
    await deleteOtherDirectories(states.state, new Set(), signal)
    await states.release()
    expect(statSync(join(states.state, 'base/two')).nlink).toBe(2)
    await maybeDeleteBase(states.state)
    expect(existsSync(join(states.state, 'base'))).toBe(false)
  })

  it(`random changes, releases, rollbacks and cleanups keep every state (seed ${seed})`, async () => {
    // With it, the peer relies on all marks. Each change takes longer than a tick of the clock.
    skipAhead()
    for (let run = 0; run < Number(process.env['INSTAR_SNAPSHOT_RUNS'] ?? 3); run++) {
      const [states, random] = [await create(), randomOf(`${parent} ${run}`)]
      const pick = <T>(list: readonly T[]): T => list[Math.floor(random() * list.length)]!
      const change = () =>
        states.run(
          `set +e; exec 2>&-; n=${pick([1, 2, 3])} p=${pick(paths)} q=${pick(paths)}; sleep 0.01; ${pick(changes)}; :`
        )
      const goBack = async (isKept: boolean) => {
        const space = pick([...states.kept.keys()].filter(each => each !== states.current))
        if (random() < 0.5) await folder.prepareReturn(states.state, space, signal, openFiles).then(change)
        if (isKept) states.note()
        else states.kept.delete(states.current)
        await states.enter(space, `in run ${run}`)
      }
      const cleanUp = async () => {
        states.kept.delete(pick([...states.kept.keys()]))
        await deleteOtherDirectories(states.state, new Set(states.kept.keys()), signal)
      }
      const forget = () => remember(states.state, states.state, [])
      const steps = [change, change, change, change, () => states.prepare(), () => states.release(), cleanUp, forget]
      for (let step = 0; step < 50; step++)
        await (states.kept.size < 2
          ? states.release()
          : pick<() => unknown>([...steps, () => goBack(true), () => goBack(false)])())
      states.note()
      await states.checkAll(`in run ${run}`)
    }
  }, 600_000)
})

describe('a rollback', needs('root', 'e2fsprogs', 'loop devices'), () => {
  it.for(['kill', 'kill between two disks', 'kill after a failed migration', 'power cut'])(
    'loses no state at any step: %s',
    { timeout: 300_000 },
    async fault => {
      let step = 0
      for (let hasCrashed = true; hasCrashed;) {
        const disk = fault === 'power cut' ? await mount(8) : undefined
        const bound = fault.includes('disks') ? temporary('/dev/shm') : undefined
        const states = await States.create(disk?.path ?? temporary(tmpdir()), start, bound)
        states.run(trial)
        if (!fault.includes('failed')) states.note()
        await disk?.sync()
        const keep = [...states.kept.keys()]
        hasCrashed = await crashAt(++step, () => folder.occupy(states.state, { space: 's2', keep }, signal))
        if (disk !== undefined) {
          await disk.prepareCut()()
          // The abandoned work still has files open.
          shell(disk.path + '/..', 'umount -l disk; cp image copy; mount -o loop copy disk')
        }
        remember(states.state, states.state, [])
        await states.checkAll(`after step ${step}`)
      }
      expect(step).toBeGreaterThan(25)
    }
  )

  it('works on a full disk, or moves nothing', async () => {
    const path = temporary(tmpdir())
    const disk = await mountSmallDisk(path, 8)
    onTestFinished(() => disk.unmount())
    const states = await States.create(path, `${start}; seq 100000 > large`)
    states.run('echo >> large')
    states.note()
    await disk.fill()
    await expect(states.enter('s2')).rejects.toMatchObject({ code: 'DiskFull' })
    await states.enter('s3')
    // The files of a failed migration make room.
    states.kept.delete('s3')
    await states.enter('s2')
    await disk.free()
    await states.checkAll()
  })
})

it('a rollback of many modes needs only the reserve', needs('root', 'e2fsprogs', 'loop devices'), async () => {
  const states = await States.create((await mount(16)).path, `${start}; mkdir $(seq 200)`)
  states.run('chmod 750 $(seq 200); sync -f .; cat /dev/zero > ../ballast 2>&- || :')
  await folder.prepareReturn(states.state, 's2', signal)
  states.note()
  await states.enter('s2')
})

it('a failed migration that has filled another folder does not block the rollback', needs('root'), async () => {
  const path = temporary(tmpdir())
  const disk = await mountSmallDisk(path, 8)
  onTestFinished(() => disk.unmount())
  const all = [await States.create(temporary(path), 'seq 100000 > large'), await States.create(temporary(path))]
  all[0]!.run('rm large')
  all[1]!.run('cat /dev/zero > converted 2>&- || :')
  await folder.occupyAll(all.map(each => () => each.enter('s2')))
})

it('no snapshot shares a file that another process had open before a rollback', needs('Linux'), async () => {
  const states = await States.create(temporary(tmpdir()), ':')
  const file = openSync(join(dataFolderOf(states.state), 'log'), 'a')
  await states.release()
  states.note()
  await states.enter('s3')
  await states.release()
  writeSync(file, 'late')
  await states.enter('s3')
})

describe('a snapshot needs no room', needs('root', 'e2fsprogs', 'loop devices'), () => {
  it('for holes', async () => {
    const states = await States.create(
      (await mount(8)).path,
      'echo x > sparse; truncate -s 40M sparse; truncate -s 1M small'
    )
    expect(await folder.sizeOfData(states.state)).toBeLessThan(10_000)
    expect(statSync(join(directoryOf(states.state, 's2'), 'small')).blocks).toBe(0)
  })

  it('for reflinks', needs('XFS'), async () => {
    const { path } = await mount(320, true)
    const states = await States.create(path, 'yes | head -c 150M > large')
    states.run('echo changed | dd of=large conv=notrunc status=none')
    await states.prepare().then(() => states.release())
    await states.checkAll()
    expect(statfsSync(path).bavail * statfsSync(path).bsize).toBeLessThan(150 * 2 ** 20)
  })
})
