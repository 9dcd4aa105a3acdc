// This file keeps the archives of earlier releases out of the zip that users of the library download.
module github.com/ackafter/ackafter/test/compat/testdata/releases
