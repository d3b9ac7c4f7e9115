// Compose files whose services share one image. The image serves port 80, and runs the body of each request as a shell script.

import { writeFileSync } from 'node:fs'
import type { Layer } from '../fixtures/images.js'
import { needs } from '../fixtures/needs.js'
import { AuthorWorkspace } from '../fixtures/releases.js'
import { startServingPeer, writeShellImage } from './shell-image.js'

/** The Vitest options of a test that runs a compose stack. */
export const options = needs('root', 'bubblewrap', 'busybox', 'crun', 'pasta', 'docker-compose')
export const pollOptions = { timeout: 60_000 }

/** The compose settings of each service, apart from `image`. */
export type Services = Record<string, object>

/** Returns the compose settings of a service that runs a script, and then starts its server. */
export const serveAfterScript = (script: string) => ({
  command: ['sh', '-c', `${script.replaceAll('$', '$$$$')}\nexec httpd -f -h /www`]
})

/** The compose settings that give a service a health check. Without a check, each change to the service delays the commit by a minute (R25). */
export const withHealthCheck = { healthcheck: { test: 'pidof httpd' } }

/** Returns a shell command that runs `script` in another service of the stack. */
export const scriptAtService = (service: string, script: string) =>
  `wget -qO- ${service}/cgi-bin/sh --post-data='${script}'`

/** Replaces `compose.yaml`. */
export function writeStack(author: AuthorWorkspace, services: Services, top: object = {}): void {
  const all = Object.entries(services).map(([name, keys]) => [name, { image: './app.tar', ...keys }] as const)
  writeFileSync(author.path('compose.yaml'), JSON.stringify({ services: Object.fromEntries(all), ...top }))
}

/** Creates a folder with the image and a compose file. */
export async function createStackWorkspace(
  services: Services,
  files: Layer = {},
  top?: object
): Promise<AuthorWorkspace> {
  const author = await AuthorWorkspace.with({})
  const none = { Healthcheck: null, StopSignal: null, Volumes: null, ExposedPorts: null }
  await writeShellImage(author, 'app', files, { ...none, Cmd: ['httpd', '-f', '-h', '/www'] })
  writeStack(author, services, top)
  return author
}

/** Writes a stack, creates its network, and waits until a peer serves it. The peer runs as the ordinary user. */
export async function startStack(services: Services, files?: Layer) {
  const author = await createStackWorkspace(services, files)
  await author.succeed('network create --no-passphrase --program compose.yaml')
  const peer = author.network.addPeer('first')
  await startServingPeer(peer)
  return { author, peer }
}
