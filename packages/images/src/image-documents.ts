// The JSON documents of the OCI image specification, as far as Instar needs them.

import { createHash } from 'node:crypto'
import { maybeParseJson } from '@instar/formats'
import * as z from 'zod'

const digest = z.string().regex(/^sha256:[0-9a-f]{64}$/)
const stringListSchema = z.array(z.string()).nullish()
const names = z.record(z.string(), z.unknown()).nullish()
const platform = z.object({ os: z.string(), architecture: z.string(), variant: z.string().optional() })

const ociDescriptorSchema = z.object({
  digest,
  platform: platform.optional(),
  annotations: z.record(z.string(), z.string()).nullish()
})

/** An OCI image index: a list of images, or of one image's platforms. */
export const imageIndexSchema = z.object({ manifests: z.array(ociDescriptorSchema).max(1000) })
/** An OCI image manifest, which names the configuration and the layers for one platform. */
export const imageManifestSchema = z.object({
  config: ociDescriptorSchema,
  layers: z.array(ociDescriptorSchema.extend({ size: z.number() })).max(500)
})

/** The file `manifest.json` in an archive of `docker save`. */
export const dockerArchiveSchema = z.array(
  z.object({ Config: z.string(), RepoTags: stringListSchema, Layers: z.array(z.string()).max(500) })
)

/** The `HEALTHCHECK` of an image. Durations are in nanoseconds. */
const healthcheck = z.object({
  Test: stringListSchema,
  Interval: z.number().optional(),
  Timeout: z.number().optional(),
  StartPeriod: z.number().optional(),
  Retries: z.number().optional()
})

const settings = z.object({
  Entrypoint: stringListSchema,
  Cmd: stringListSchema,
  Shell: stringListSchema,
  Env: stringListSchema,
  WorkingDir: z.string().nullish(),
  User: z.string().nullish(),
  StopSignal: z.string().nullish(),
  ExposedPorts: names,
  Volumes: names,
  Healthcheck: healthcheck.nullish()
})

/** The OCI image configuration for one platform. */
export const imageConfigSchema = platform.extend({
  config: settings.nullish(),
  rootfs: z.object({ diff_ids: z.array(digest) })
})

/** A reference to a manifest or a blob by its digest, such as an entry of an image index. */
export type OciDescriptor = z.infer<typeof ociDescriptorSchema>
/** The operating system and architecture of an image, under the names that Go uses, such as `amd64`. */
export type ImagePlatform = z.infer<typeof platform>
/** The run settings in an image's configuration, such as its command, user and exposed ports. */
export type ImageSettings = z.infer<typeof settings>

/** Returns the digest of a document. */
export function computeOciDigest(bytes: Uint8Array): string {
  return `sha256:${createHash('sha256').update(bytes).digest('hex')}`
}

/** Parses a JSON document, and validates it against a schema. @param name the document's name for error messages */
export function parseImageDocument<T>(schema: z.ZodType<T>, bytes: Buffer, name: string): T {
  const parsed = schema.safeParse(maybeParseJson(bytes.toString()))
  if (parsed.success) return parsed.data
  throw new Error(`${name} is not valid (${z.prettifyError(parsed.error).replace(/\s+/g, ' ').slice(0, 200)})`)
}
