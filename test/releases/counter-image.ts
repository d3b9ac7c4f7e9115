// An image of about a kilobyte that counts its writes. `scripts/write-vectors.mjs` imports this file without compiling it.

import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { writeImage } from '../fixtures/images.ts'
import type { Installation } from './installation.js'

/** The options of `instar network create` and `instar release` that check the health of the image. */
export const counterCheck = ['--ready', '/']

/** Compiles counter-image.c, writes an image with it into the test's folder, and returns the image's name. */
export async function writeCounterImage({ home }: Installation, version: number): Promise<string> {
  const options = '-Os -s -static -nostdlib -fno-stack-protector -fno-asynchronous-unwind-tables -Wl,--build-id=none'
  execFileSync('cc', [...options.split(' '), '-o', 'counter', join(import.meta.dirname, 'counter-image.c')], {
    cwd: home
  })
  await writeImage(join(home, `counter-${version}.tar`), {
    layers: [{ counter: { content: readFileSync(join(home, 'counter')), mode: 0o755 }, version: `${version}` }],
    config: { Cmd: ['/counter'], ExposedPorts: { '8080/tcp': {} }, Volumes: { '/data': {} } }
  })
  return `counter-${version}.tar`
}
