// Loaded into every Node process of `npm test -- --stalls`: each stands still now and then, as on a machine that is shared.
// A busy loop beside the tests slows all processes alike. What breaks a test by chance is that one stops while the others go on,
// and then finds its timers due before it has read what came meanwhile.
const { setTimeout } = require("node:timers");

const stallMsMax = 400;
const runMsMax = 1_500;
const never = new Int32Array(new SharedArrayBuffer(4));

function stallLater() {
  setTimeout(() => {
    Atomics.wait(never, 0, 0, Math.random() * stallMsMax);
    stallLater();
  }, Math.random() * runMsMax).unref();
}

stallLater();
