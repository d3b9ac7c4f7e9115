// The JSON documents of the OCI image specification, as far as Instar needs them.

import { createHash } from 'node:crypto'
import { maybeParseJson } from '@instar/core'
import * as z from 'zod'

const digest = z.string().regex(/^sha256:[0-9a-f]{64}$/)
const words = z.array(z.string()).nullish()
const names = z.record(z.string(), z.unknown()).nullish()
const platform = z.object({ os: z.string(), architecture: z.string(), variant: z.string().optional() })

const pointer = z.object({
  digest,
  platform: platform.optional(),
  annotations: z.record(z.string(), z.string()).nullish()
})

/** A list of images, or of one image's platforms. */
export const indexSchema = z.object({ manifests: z.array(pointer).max(1000) })
/** The configuration and the layers of one platform. */
export const manifestSchema = z.object({
  config: pointer,
  layers: z.array(pointer.extend({ size: z.number() })).max(500)
})

/** The file `manifest.json` in an archive of `docker save`. */
export const dockerArchiveSchema = z.array(
  z.object({ Config: z.string(), RepoTags: words, Layers: z.array(z.string()).max(500) })
)

/** Durations are in nanoseconds. */
const healthcheck = z.object({
  Test: words,
  Interval: z.number().optional(),
  Timeout: z.number().optional(),
  StartPeriod: z.number().optional(),
  Retries: z.number().optional()
})

const settings = z.object({
  Entrypoint: words,
  Cmd: words,
  Shell: words,
  Env: words,
  WorkingDir: z.string().nullish(),
  User: z.string().nullish(),
  StopSignal: z.string().nullish(),
  ExposedPorts: names,
  Volumes: names,
  Healthcheck: healthcheck.nullish()
})

/** The configuration of one platform. */
export const configSchema = platform.extend({
  config: settings.nullish(),
  rootfs: z.object({ diff_ids: z.array(digest) })
})

/** An entry of an index. */
export type Pointer = z.infer<typeof pointer>
/** A platform, with the names of Go. */
export type Platform = z.infer<typeof platform>
/** How an image wants to be run. */
export type ImageSettings = z.infer<typeof settings>

/** Returns the digest of a document. */
export function digestOf(bytes: Uint8Array): string {
  return `sha256:${createHash('sha256').update(bytes).digest('hex')}`
}

/** Reads a document. @param name its name in an error */
export function parseDocument<T>(schema: z.ZodType<T>, bytes: Buffer, name: string): T {
  const parsed = schema.safeParse(maybeParseJson(bytes.toString()))
  if (parsed.success) return parsed.data
  throw new Error(`${name} is not valid (${z.prettifyError(parsed.error).replace(/\s+/g, ' ').slice(0, 200)})`)
}
