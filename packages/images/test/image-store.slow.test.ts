import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { expect, it, onTestFinished, vi } from 'vitest'
import { reserveFreePort } from '../../../test/fixtures/free-port.js'
import { writeImage, type ImageInit } from '../../../test/fixtures/images.js'
import { needs } from '../../../test/fixtures/needs.js'
import { buildImageProgram, type ImageBuildContext } from '../src/index.js'
import { createImageBuildContext } from './workplace.js'

const image = (architecture: string): ImageInit => ({
  layers: [
    { 'bin/serve': '#!/bin/sh', 'old/a': '1' },
    { '.wh.old': '', architecture }
  ],
  config: { Cmd: ['serve'] },
  architecture
})
const programOf = async (reference: string, workplace: ImageBuildContext) =>
  (await buildImageProgram(reference, { chosen: {}, earlier: undefined, workplace })).program
const skopeo = (...words: string[]) => execFileSync('skopeo', ['copy', '--quiet', ...words])

it("skopeo's archives and its zstd:chunked layers give the bundle of the layout", needs('skopeo'), async () => {
  const workplace = createImageBuildContext()
  const [layout, docker, oci] = [workplace.newPath(), `${workplace.newPath()}.tar`, `${workplace.newPath()}.tar`]
  await writeImage(layout, image('amd64'))
  skopeo(`oci:${layout}`, `docker-archive:${docker}:app:1`)
  skopeo('--dest-compress-format', 'zstd:chunked', `docker-archive:${docker}`, `oci-archive:${oci}:1`)
  const { files } = await programOf(layout, workplace)
  for (const each of [docker, `${docker}:docker.io/library/app:1`, oci])
    expect((await programOf(each, workplace)).files).toEqual(files)
})

it(
  'a registry gives the digest and the bundles of the index that was pushed',
  needs('skopeo', 'docker-registry'),
  async () => {
    const workplace = createImageBuildContext()
    const [layout, config, address] = [workplace.newPath(), workplace.newPath(), `127.0.0.1:${await reserveFreePort()}`]
    const storage = { filesystem: { rootdirectory: workplace.newPath() } }
    writeFileSync(config, JSON.stringify({ version: '0.1', storage, http: { addr: address } }))
    const registry = spawn('docker-registry', ['serve', config], { stdio: 'ignore' })
    const exited = once(registry, 'exit')
    onTestFinished(async () => {
      registry.kill()
      await exited
    })
    await vi.waitFor(() => fetch(`http://${address}/v2/`), 30_000)
    const digest = await writeImage(layout, [image('amd64'), image('arm64')])
    const name = `docker://${address}/app:1`
    skopeo('--all', '--dest-tls-verify=false', `oci:${layout}`, name)
    const program = await programOf(layout, workplace)
    expect([program.image?.digest, ...Object.keys(program.files)]).toEqual([digest, 'linux-x64', 'linux-arm64'])
    expect(await programOf(name, workplace)).toEqual(program)
    expect(await programOf(`${name}0@${digest}`, workplace)).toEqual(program)
    await expect(programOf(`${name}0`, workplace)).rejects.toThrow(/skopeo says: .*manifest unknown/)
    await expect(programOf(name, { ...workplace, env: { PATH: layout } })).rejects.toThrow('skopeo is missing')
  }
)
