import { grantNamePattern } from '@instar/formats'
import * as z from 'zod'

/**
 * Matches the name of a configuration value. A name with a prefix, such as `folder.` or `port.`, denotes a setting of a program. Examples
 * are the location of a folder, a port, or an extra right in the sandbox.
 */
export const configNamePattern = new RegExp(
  String.raw`^(?:(?:folder|database|endpoint|port|kept|mount)\.|(?:env|mount)\.[\w.-]{1,64}\.)?[A-Za-z]\w{0,63}$|${grantNamePattern.source}`
)
/** The maximum length of a configuration value, large enough for a certificate chain. */
export const configValueLengthMax = 64 * 1024

const name = z.string().regex(configNamePattern)

export const configValuesSchema = z.record(name, z.string().max(configValueLengthMax))

export const configChangeSchema = z.strictObject({
  set: configValuesSchema.optional(),
  unset: z.array(name).optional(),
  envFile: z
    .string()
    .max(4096)
    .optional()
    .describe(
      'The absolute path of the .env file from which `set` comes. Its new values override no variable of a compose file.'
    ),
  dryRun: z.boolean().optional().describe('Only check the change.')
})

export const configReportSchema = z.object({
  names: z.array(z.string()).describe('The names of the stored values. The API never returns a value.'),
  unread: z
    .array(z.string())
    .optional()
    .describe('The names in this change that the running version does not mention. Absent if none are known.'),
  hasFailed: z.literal(true).optional().describe('Set if `pending` describes a start that has failed.'),
  pending: z.string().optional().describe('Why the service does not use the stored values yet. Absent if it does.')
})

export const restartRequestSchema = z.strictObject({
  process: z.string().optional().describe('Absent: the whole service.')
})

/** A change of the service's configuration. All its parts take effect together. */
export type ConfigChange = z.infer<typeof configChangeSchema>
/** Says which configuration values are set, and whether the service uses them. */
export type ConfigReport = z.infer<typeof configReportSchema>
