package servers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// KafkaVersionVariable chooses another version for StartKafka.
const KafkaVersionVariable = "ACKAFTER_KAFKA_VERSION"

// KafkaVersion returns the version of Apache Kafka that StartKafka starts.
func KafkaVersion() string { return cmp.Or(os.Getenv(KafkaVersionVariable), "4.1.0") }

// kafkaJars returns the directory that holds Kafka and its logging backend, about 45 MB.
func kafkaJars(ctx context.Context) (string, error) {
	return Jars(ctx, "kafka-"+KafkaVersion(),
		Artifact{"org.apache.kafka", "kafka_2.13", KafkaVersion()},
		Artifact{"org.apache.logging.log4j", "log4j-slf4j-impl", "2.24.3"})
}

// Artifact names a library for Maven.
type Artifact struct{ Group, ID, Version string }

// project returns a POM that depends on the artifacts. The user's Maven settings select the repository.
func project(artifacts []Artifact) []byte {
	pom := []byte(`<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
<groupId>ackafter</groupId><artifactId>jars</artifactId><version>1</version><dependencies>`)
	for _, a := range artifacts {
		pom = fmt.Appendf(pom, "<dependency><groupId>%s</groupId><artifactId>%s</artifactId><version>%s</version></dependency>", a.Group, a.ID, a.Version)
	}
	return append(pom, "</dependencies></project>"...)
}

// Jars returns a directory with the artifacts and their dependencies. The first call for a name
// downloads them into the user's cache.
func Jars(ctx context.Context, name string, artifacts ...Artifact) (jars string, err error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		cache = os.TempDir()
	}
	dir := filepath.Join(cache, "ackafter")
	jars = filepath.Join(dir, name)
	if complete, err := isDirectory(jars); err != nil || complete {
		return jars, err
	}
	lock, err := WaitLock(ctx, filepath.Join(dir, name+".lock"), func() {})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, lock.Unlock()) }()
	if complete, err := isDirectory(jars); err != nil || complete {
		return jars, err // another process downloaded them while this one waited
	}
	return jars, fetchJars(ctx, dir, jars, artifacts)
}

func fetchJars(ctx context.Context, dir, jars string, artifacts []Artifact) (err error) {
	maven, err := Binary("mvn")
	if err != nil {
		return err
	}
	work, err := os.MkdirTemp(dir, "fetch-")
	if err != nil {
		return fmt.Errorf("create a directory for the jars: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	pom := filepath.Join(work, "pom.xml")
	if err := os.WriteFile(pom, project(artifacts), 0o600); err != nil {
		return fmt.Errorf("write the Maven project: %w", err)
	}
	unfinished := filepath.Join(work, "jars")
	cmd := exec.CommandContext(ctx, maven, "--batch-mode", "--quiet", "--file", pom,
		"dependency:copy-dependencies", "-DincludeScope=runtime", "-DoutputDirectory="+unfinished)
	cmd.Dir = work
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("fetch %s with Maven: %w\n%s", filepath.Base(jars), err, strings.TrimSpace(string(output)))
	}
	// The rename is atomic, so a crash leaves no partial download.
	if err := os.Rename(unfinished, jars); err != nil {
		return fmt.Errorf("keep the jars: %w", err)
	}
	return nil
}

func isDirectory(path string) (bool, error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && info.IsDir(), err
}
