// Breaks the Node client from outside, in the way that BREAK names, to show that the judge can fail.

const net = require("node:net");
const process = require("node:process");

const parse = JSON.parse;
const changeAnswers = (change) => {
  JSON.parse = (text) => {
    const value = parse(text);
    return value?.state === "leading" ? { ...value, ...change(value) } : value;
  };
};

const breaks = {
  lease: () => changeAnswers(({ lease_ms }) => ({ lease_ms: 10 * lease_ms })),
  fence: () => changeAnswers(() => ({ fence: 1 })),
  release() {
    const write = net.Socket.prototype.write;
    net.Socket.prototype.write = function (data, ...rest) {
      return String(data).includes('"release"') || write.call(this, data, ...rest);
    };
  },
};
breaks[process.env.BREAK]();
