// Without this file, Vitest would load the config of the build.

export default { test: { dir: 'unit' } };
