// `ctx.redirect` ends a method, unless the bundle has the authoring functions of Instar 0.5.0. So the same source can behave differently
// after its next build.

import { sourceVersionOf } from '@instar/formats'
import type { ReleaseDraft } from './draft-upgrade.js'
import { maybeLoadPublishedClass, type BuiltClass, type PlannerContext } from './inputs.js'

/** Returns a hint for each class whose redirects begin to end its methods, or still do not. */
export async function explainRedirects(
  { descriptor, modules }: Pick<ReleaseDraft, 'descriptor' | 'modules'>,
  published: PlannerContext['published']
): Promise<string[]> {
  const hints: string[] = []
  for (const [i, upgrade] of descriptor.classes.entries()) {
    const { facts, source } = modules[i] as BuiltClass
    if (facts.afterRedirect === 'continues')
      hints.push(
        `In ${source}, ctx.redirect does not end a method, so it cannot guard one: update @instar/simulator-runtime in your project.`
      )
    if (facts.afterRedirect !== 'ends' || upgrade.oldClass === undefined) continue
    const from = sourceVersionOf(upgrade, descriptor.version)
    const before = await maybeLoadPublishedClass({ published }, upgrade.oldClass, from)
    if (before?.facts.afterRedirect === 'continues')
      hints.push(
        `In ${source}, ctx.redirect now ends the method, which it does not in version ${from}. Move each write and header before the redirect. Clients now get the error Failed with \`location\` in place of the result.`
      )
  }
  return hints
}
