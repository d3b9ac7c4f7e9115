import { channelNameSchema, defaultPolicy, type LocalPolicy, omitUndefined, weekdays } from '@instar/formats'
import * as z from 'zod'

const timeOfDay = /^([01]\d|2[0-3]):[0-5]\d$/

const windowSchema = z.strictObject({
  days: z
    .array(z.enum(weekdays, { error: `a day is one of ${weekdays.join(', ')}` }))
    .min(1, 'a window needs at least one day')
    .describe('The days on which the window begins.'),
  from: z.string().regex(timeOfDay, 'a time of the day looks like 22:00'),
  to: z
    .string()
    .regex(/^(([01]\d|2[0-3]):[0-5]\d|24:00)$/, 'a time of the day looks like 06:00, at most 24:00')
    .describe('If it is not after `from`, the window lasts into the next day.'),
  zone: z
    .string()
    .refine(isTimeZone, {
      error: ({ input }) => `there is no time zone ${JSON.stringify(input)}: write for example Europe/Berlin or UTC`
    })
    .describe('A name of the IANA time zone database, or UTC.')
})

const policyFields = {
  hold: z
    .literal([true, false, 'unload'])
    .describe('The peer upgrades to no new version. With `unload`, it runs none of their code.'),
  ask: z.boolean().describe('The peer loads and installs only versions that its operator has approved.'),
  approve: z.boolean().describe('Every version counts as approved, for schedules that wait for an approval.'),
  goNow: z.boolean().describe('The peer does not wait for the schedule of a version.'),
  channel: channelNameSchema.describe('The channel whose releases the peer installs. Default: `stable`.'),
  highestVersion: z.int().min(1).describe('The peer upgrades to no version above this one.'),
  keepOut: z.boolean().describe('The peer loads no code of a version that `hold` or `highestVersion` stops.'),
  windows: z
    .array(windowSchema)
    .min(1, 'the list of windows is empty: add a window, or remove the field to allow upgrades at any time')
    .max(32)
    .describe('Upgrades begin only during one of these windows.'),
  oldStates: z
    .strictObject({ keepMs: z.int().min(0), bytesMax: z.int().min(0) })
    .describe('How long the peer keeps old states after an upgrade, and up to how many bytes in total.')
}

/** The field `policy` of `config.json`. */
export const policyFileSchema = z.strictObject(policyFields).partial()

/** Policy changes made while the peer is running. `null` unsets a rule, even if the configuration file sets it. */
export const policyOverridesSchema = z
  .strictObject({
    hold: policyFields.hold.nullable(),
    ask: policyFields.ask.nullable(),
    approve: policyFields.approve.nullable(),
    goNow: policyFields.goNow.nullable(),
    channel: policyFields.channel.nullable(),
    highestVersion: policyFields.highestVersion.nullable(),
    keepOut: policyFields.keepOut.nullable(),
    windows: policyFields.windows.nullable(),
    oldStates: policyFields.oldStates.nullable()
  })
  .partial()

/** The names of all policy rules. */
export const policyFieldSchema = z.enum(Object.keys(policyFields) as Array<keyof typeof policyFields>)

/** Returns the policy of a configuration file, with the defaults for missing rules. */
export function withPolicyDefaults(file: z.output<typeof policyFileSchema>): LocalPolicy {
  return Object.freeze({ ...defaultPolicy, ...omitUndefined(file) })
}

export function isTimeZone(name: string): boolean {
  try {
    new Intl.DateTimeFormat('en-GB', { timeZone: name })
    return true
  } catch {
    return false
  }
}
