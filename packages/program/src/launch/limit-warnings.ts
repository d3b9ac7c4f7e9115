import { listProgramProcesses, type ProgramPlan } from '@instar/formats'
import type { Launcher } from '@instar/sandbox'

const limitKinds = [
  { field: 'memoryBytes', controller: 'memory', key: 'mem_limit' },
  { field: 'pids', controller: 'pids', key: 'pids_limit' },
  { field: 'milliCpus', controller: 'cpu', key: 'cpus' }
] as const

/** Returns warnings for `instar status` about container resource limits that the kernel does not enforce, one warning for each cause. */
export function describeUnenforcedLimits(program: ProgramPlan, launcher: Pick<Launcher, 'whyUnenforced'>): string[] {
  const byReason = new Map<string, string[]>()
  for (const { field, controller, key } of limitKinds) {
    const names = listProgramProcesses(program).flatMap(({ name, image }) =>
      image?.container?.limits?.[field] ? name : []
    )
    const reason = names.length === 0 ? undefined : launcher.whyUnenforced(controller)
    if (reason !== undefined) byReason.set(reason, [...(byReason.get(reason) ?? []), `${key} (${names.join(', ')})`])
  }
  return [...byReason].map(
    ([reason, limits]) =>
      `These limits are NOT enforced, because ${reason}: ${limits.join(', ')}. They need cgroups v2, and the systemd unit of \`sudo instar peer start --install\`.`
  )
}
