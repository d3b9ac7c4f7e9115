// Measures the download of a peer's first update of Instar, after the peer was installed by hand from a server archive. For every measured
// build, the update keeps the same Node binary and changes the same amount of code.

import { execFileSync } from 'node:child_process'
import { cpSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { instarVersion } from '@instar/formats'
import { createTemporaryFolder } from '@instar/cli/testing'
import { compareWithBaselines } from '../measurement/measurement.js'
import { labelAsOtherBuild, loadInstarBuild, thisRepositoryRoot } from '../other-build.js'
import type { BenchmarkSuiteContext } from '../suite.js'
import { NamespaceNetwork } from './namespace-network.js'

/** A clone of Instar, and the folder in which its server archive is unpacked. */
interface InstalledBuild {
  readonly subject: string
  readonly clone: string
  readonly installed: string
}

const [nextRelease, otherRelease] = ['first update, next release', 'first update, to the other build']
/** The emulated next release changes every n-th module of Instar. */
const editEveryNthModule = 10
/** The version number of the update. Peers of this build and of the previous release both accept it. */
const nextInstarVersion = instarVersion.replace(/\d+$/, patch => String(Number(patch) + 1))

/**
 * Measures the bytes that a newly installed peer downloads for its first update of Instar. The update is an emulated next release. If
 * `--against` names a second build, this also measures an update from each build to the other.
 */
export async function measureFirstUpdateDownload(context: BenchmarkSuiteContext): Promise<void> {
  const { only, against, runs = 1, signal, report, progress } = context
  const names = [nextRelease, ...(against === undefined ? [] : [otherRelease])]
  const chosen = names.filter(name => only?.test(name) ?? !context.quick)
  if (chosen.length === 0) return
  const scratch = createTemporaryFolder('instar-bench-')
  try {
    progress('packing archives')
    const builds = [packAndInstall('Instar', thisRepositoryRoot, scratch)]
    if (against !== undefined) builds.push(packAndInstall(labelAsOtherBuild('Instar'), against, scratch))
    for (const name of chosen) {
      const samples = new Map<string, { received: number }[]>()
      for (const build of builds) {
        const source = name === nextRelease ? build : (builds.find(each => each !== build) ?? build)
        const update = join(scratch, 'update')
        writeUpdate(update, source, name === nextRelease)
        const own = []
        for (let run = 1; run <= runs; run++) {
          signal.throwIfAborted()
          progress(`${name}: ${build.subject}, run ${run}`)
          own.push({ received: (await measureUpdateBytes(build, update)) / 1e6 })
        }
        samples.set(build.subject, own)
      }
      const [baselines, caseOf] = [[labelAsOtherBuild('Instar')], (subject: string) => `${name}: ${subject}`]
      compareWithBaselines({ suite: 'spread', samples, units: { received: 'MB' }, baselines, caseOf }).forEach(report)
    }
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
}

/** Packs the archive of a clone with that clone's own script, and unpacks it. */
function packAndInstall(subject: string, clone: string, scratch: string): InstalledBuild {
  const folder = join(scratch, subject.replace(/\W+/g, '-'))
  mkdirSync(folder)
  const script = `import { packServer } from ${JSON.stringify(join(clone, 'scripts/pack-server.mjs'))}
    child_process.execFileSync('tar', ['-xf', packServer(process.cwd(), [])])`
  execFileSync(process.execPath, ['--input-type=module', '--eval', script], { cwd: folder })
  return { subject, clone, installed: join(folder, 'instar') }
}

/**
 * Creates an update of Instar by copying a build's files and raising their version number. If `isEdited` is true, this also changes some
 * modules and bundles them again, as a real release does.
 */
function writeUpdate(folder: string, { clone, installed }: InstalledBuild, isEdited: boolean): void {
  rmSync(folder, { recursive: true, force: true })
  execFileSync('cp', ['-a', installed, folder])
  const edit = (path: string, change: (text: string) => string): void =>
    writeFileSync(join(folder, path), change(readFileSync(join(folder, path), 'utf8')))
  for (const path of globSync('packages/*/package.json', { cwd: folder }))
    edit(path, text => text.replace(/"version": "[\d.]+"/, `"version": "${nextInstarVersion}"`))
  if (!isEdited) return
  const modules = globSync('packages/*/dist/**/*.js', { cwd: folder }).filter(path => !path.includes('/bundled/'))
  for (const [i, path] of modules.sort().entries())
    if (i % editEveryNthModule === 0) edit(path, text => `${text}\nglobalThis.edit${i} = ${i}\n`)
  const programs = ['bundler', 'cli', 'host', 'program']
  for (const name of programs) rmSync(join(folder, 'packages', name, 'dist/bundled'), { recursive: true })
  cpSync(join(clone, 'scripts'), join(folder, 'scripts'), { recursive: true })
  execFileSync(process.execPath, [join(folder, 'scripts/bundle.mjs'), ...programs])
  for (const path of ['scripts', ...globSync('packages/*/dist/bundled/*.map', { cwd: folder })])
    rmSync(join(folder, path), { recursive: true })
}

/**
 * Publishes an update of Instar at a peer that runs from the clone. A second peer runs from the installed archive. Returns the number of
 * bytes that the second peer receives until it has the update.
 */
async function measureUpdateBytes({ clone, installed }: InstalledBuild, update: string): Promise<number> {
  const { createLocalNetwork, runInstar } = await loadInstarBuild(clone)
  const network = await createLocalNetwork({ classes: [join(clone, 'packages/bench/dist/fixtures/bench-class.js')] })
  const namespaces = new NamespaceNetwork()
  try {
    const [publisher, receiver] = [network.addPeer('publisher'), network.addPeer('receiver')]
    await publisher.start({ enter: (await namespaces.addMachine()).enter })
    const machine = await namespaces.addMachine()
    const instar = join(installed, 'packages/cli/bin/instar.js')
    await receiver.start({ enter: machine.enter, instar, words: ['--set', 'selfUpdate=true'] })
    await receiver.until('serves', ({ served }) => served !== undefined)
    const before = machine.traffic().received
    const places = ['--data', publisher.dataDirectory, '--keys', network.keysDirectory]
    const words = [
      '--out',
      join(network.directory, 'out'),
      '--schedule',
      'manual',
      '--yes',
      '--no-wait',
      '--timeout',
      '5m'
    ]
    const { code, err } = await runInstar(['release', '--instar', update, ...places, ...words])
    if (code !== 0) throw new Error(err)
    await receiver.until('has the update', ({ versions }) => versions.some(each => each.phase === 'waiting'), 300_000)
    return machine.traffic().received - before
  } finally {
    await network.stop()
    namespaces.stop()
  }
}
