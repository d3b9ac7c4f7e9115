import { execFile } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { createTemporaryFolder } from '@instar/cli/testing'
import { measureSelectedCases } from '../measurement/cases.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import { type InstarBuild, loadBuildsToCompare } from '../other-build.js'
import { watchPeakMemory } from '../processes/usage.js'
import type { BenchmarkSuiteContext } from '../suite.js'

/** Returns a shell script that builds a container image. The image holds `sleep`, and folders with 50 random files each. */
const buildImageScript = (files: number, fileBytes: number): string => `mkdir -p image/app; cd image; touch oci-layout
  for i in $(seq ${files / 50}); do to=app/node_modules/package-$i/lib; mkdir -p $to
    head -c ${50 * fileBytes} /dev/urandom | split -b ${fileBytes} - $to/source-file-; done
  tar -chf layer.tar app /bin/sleep $(ldd /bin/sleep | grep -o '/[^ ]*'); rm -r app
  printf '{"os":"linux","architecture":"${process.arch.replace('x64', 'amd64')}","rootfs":{"diff_ids":["sha256:%.64s"]}}' "$(sha256sum layer.tar)" > config.json
  echo '[{"Config":"config.json","Layers":["layer.tar"]}]' > manifest.json`

/** Measures the peak memory for releasing container images of 200 MB and 4 GB. It needs GNU time and 20 GB of disk, so it runs only with `--only`. */
export async function measureImageReleasePeakMemory(context: BenchmarkSuiteContext, rounds: number): Promise<void> {
  const subjects = (context.only === undefined ? [] : await loadBuildsToCompare('image memory', undefined)).flatMap(
    each => [7500, 150_000].map(files => ({ ...each, files, name: `${each.name}: ${files} files` }))
  )
  const measure = ({ build, files }: (typeof subjects)[number]) =>
    measureImageRelease(build, files, context.quick ? 100 : 26_667)
  const [samples, units] = [
    await measureSelectedCases(context, { subjects, rounds, measure }),
    { command: 'MB', peer: 'MB' }
  ]
  compareWithBaselines({ suite: 'switch', samples, units, baselines: ['image memory: 7500 files'] }).forEach(
    context.report
  )
}

async function measureImageRelease({ LocalNetwork, clone }: InstarBuild, files: number, fileBytes: number) {
  const network = new LocalNetwork(createTemporaryFolder('instar-bench-'))
  const run = (script: string) => promisify(execFile)('sh', ['-ec', script, clone], { cwd: network.directory })
  const instar = (line: string) =>
    run(`env time -f %M -o peak "$0/bin/instar" ${line} --data peer-1 --keys keys -- /bin/sleep 1d`)
  try {
    await run(buildImageScript(0, 0)).then(() => instar('network create --no-passphrase --program image'))
    const peer = network.addPeer('image')
    await Promise.all([peer.start(), run(buildImageScript(files, fileBytes))])
    const peakMB = watchPeakMemory(Number(peer.pid), () => true)
    await instar('release image --yes --no-wait --stable 1h')
    await peer.until('runs version 2', ({ running }) => running.version === 2, 1_200_000)
    return { command: Number(await readFile(join(network.directory, 'peak'), 'utf8')) * 0.001024, peer: peakMB() }
  } finally {
    await network.stop()
  }
}
