// A reporter for vitest. It prints the errors of a file as soon as that file ends. Vitest's own reporter prints them when all files have
// ended. In .ci/long, that is hours later, and a job that is stopped would never show them.

export default class PrintFailures {
  onTestModuleEnd(module) {
    const suites = [module, ...module.children.allSuites()]
    for (const suite of suites) print(module, suite.fullName, suite.errors())
    for (const test of module.children.allTests('failed')) print(module, test.fullName, test.result().errors)
  }
}

function print({ relativeModuleId }, title, errors) {
  for (const { stack, message, diff } of errors) {
    const heading = `--- failed: ${[relativeModuleId, title].filter(Boolean).join(' > ')}`
    console.error([heading, stack || message, diff].filter(Boolean).join('\n'))
  }
}
