import { execFileSync } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createTemporaryFolder } from '@instar/cli/testing'
import { measureSelectedCases } from '../measurement/cases.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import { labelAsOtherBuild, loadBuildsToCompare, type InstarBuild } from '../other-build.js'
import type { BenchmarkSuiteContext } from '../suite.js'
import { measureLongestOutageMs } from './program-pause.js'

const caseOf = (name: string): string => `stack of two images: ${name}`

/** A shell script that packs this Node.js binary as a container image, in the format of `docker save`. */
const buildImageScript = `tar -chf layer.tar "$0" $(ldd "$0" | grep -o '/[^ ]*')
  printf '{"os":"linux","architecture":"%s","rootfs":{"diff_ids":["sha256:%.64s"]}}' $1 "$(sha256sum layer.tar)" > config.json
  echo '[{"Config":"config.json","Layers":["layer.tar"]}]' > manifest.json; tar -cf node.tar layer.tar *.json`
const script = (code: string): string[] => [process.execPath, '-e', code]
const server = (port: number) => ({
  image: './node.tar',
  volumes: [`./${port}:/data`],
  command: script(
    `http.createServer((_, out) => out.end('null')).listen(${port}); process.on('SIGTERM', () => process.exit())`
  )
})
const services = {
  db: { ...server(81), healthcheck: { test: ['CMD', ...script('net.connect(81, process.exit)')] } },
  web: { ...server(80), ports: ['80'], depends_on: ['db'] }
}

/**
 * Measures the pause while a peer upgrades the services of a compose file. It needs Docker Compose and support for container images, so it
 * runs only with `--only`.
 */
export async function measureComposeUpgradePause(context: BenchmarkSuiteContext, rounds: number): Promise<void> {
  const subjects = context.only === undefined ? [] : await loadBuildsToCompare('upgrade', context.against)
  const samples = await measureSelectedCases(context, {
    subjects,
    rounds,
    caseOf,
    measure: each => measureUpgradePause(each.build)
  })
  compareWithBaselines({
    suite: 'switch',
    samples,
    units: { pause: 'ms' },
    baselines: [labelAsOtherBuild('upgrade')],
    caseOf
  }).forEach(context.report)
}

async function measureUpgradePause({ LocalNetwork, clone }: InstarBuild): Promise<{ pause: number }> {
  const network = new LocalNetwork(createTemporaryFolder('instar-bench-'))
  const run = (file: string, ...words: string[]) => execFileSync(file, words, { cwd: network.directory, stdio: 'pipe' })
  const instar = (line: string) => run(join(clone, 'bin/instar'), ...`${line} --data peer-1 --keys keys`.split(' '))
  try {
    run('sh', '-ec', buildImageScript, process.execPath, process.arch.replace('x64', 'amd64'))
    await writeFile(join(network.directory, 'compose.yaml'), JSON.stringify({ services }))
    instar('network create --no-passphrase --program compose.yaml')
    const peer = network.addPeer('stack')
    await peer.start({ words: ['--http', '0'] })
    instar('release compose.yaml --yes --no-wait --schedule manual --stable 1h')
    await peer.until('has rehearsed', ({ versions }) => versions.at(-1)?.rehearsed !== undefined)
    const pause = await measureLongestOutageMs(peer.httpUrl, async () => {
      await peer.control.approve(2)
      await peer.until('runs version 2', ({ running }) => running.version === 2)
    })
    return { pause }
  } finally {
    await network.stop()
  }
}
