import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { type Program, validateProgram } from '@instar/formats'
import { expect } from 'vitest'
import { writeImage } from '../../../test/fixtures/images.js'
import { buildComposeProgram, type ImageBuildContext } from '../src/index.js'
import { createImageBuildContext } from './workplace.js'

/** Writes a project with the image `./app`. Returns a function that writes its compose file, and builds it. */
export async function createProject(files: Record<string, string> = {}, env: ImageBuildContext['env'] = {}) {
  const workplace = createImageBuildContext(env)
  const folder = workplace.newPath()
  await writeImage(join(folder, 'app'), {
    layers: [
      {
        'etc/passwd': 'app:x:7:8::/home/app:/bin/sh',
        'etc/app/old': '',
        'var/run': { type: 'symlink', linkname: '/run' }
      }
    ],
    config: { Entrypoint: ['start'], Cmd: ['serve'], Env: ['MODE=image'], Healthcheck: { Test: ['CMD', 'ping'] } }
  })
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    writeFileSync(join(folder, path), text, { mode: 0o644 })
  }
  const build = async (text: string, earlier?: Program, chosen = {}) => {
    const file = join(folder, 'compose.yaml')
    writeFileSync(file, text)
    const built = await buildComposeProgram(file, {
      chosen,
      earlier,
      workplace,
      privateFolders: [join(folder, 'keys')]
    })
    expect(validateProgram(built.program)).toBeUndefined()
    const contents = built.bundles.flatMap(({ manifest, source }) =>
      manifest.files.map(({ path }) => [path, readFileSync(join(source, path), 'utf8')] as const)
    )
    return { ...built, notes: built.hints.join('\n'), files: Object.fromEntries(contents) }
  }
  return Object.assign(build, { folder })
}

/** Returns a compose file whose only service has the image `./app` and these fields. */
export const web = (fields: string): string => `services: { web: { image: ./app, ${fields} } }`
